import { Inject, Injectable, Logger, type OnApplicationBootstrap, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { LockOptionsError } from '../../core/errors/index.js';
import { LockRuntime } from '../../core/lock.runtime.js';
import { Candidate, type Participant } from './candidate.js';
import { electionOf, type Election } from './leader-election.decorator.js';
import { sleep } from '../../utils/clock.js';

/** Finds the providers with `@LeaderElection()` and lets them campaign while the application runs. */
@Injectable()
export class LeaderElections implements OnModuleInit, OnApplicationBootstrap {
  private readonly logger = new Logger('LockModule');
  private readonly candidates = new Map<string, Candidate>();

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
  ) {}

  /** @throws LockOptionsError when a provider cannot be a candidate, or two disagree about one election */
  onModuleInit(): void {
    for (const wrapper of this.discovery.getProviders()) {
      const { metatype, instance } = wrapper as { metatype: unknown; instance: unknown };
      // With `useFactory` or `useValue` only the instance shows its class.
      const type = [metatype, (instance as object | null | undefined)?.constructor].find(
        (each) => typeof each === 'function' && electionOf(each) !== undefined,
      ) as (new () => unknown) | undefined;
      const election = type && electionOf(type);
      if (election === undefined) continue;
      const place = `@LeaderElection("${election.key}") on ${type?.name}`;
      if (wrapper.isTransient || !wrapper.isDependencyTreeStatic()) {
        throw new LockOptionsError(
          `${place}: the provider is request-scoped or transient, or depends on one that is. Only a singleton can lead.`,
        );
      }
      this.enter(place, election, instance as Participant);
    }
  }

  onApplicationBootstrap(): void {
    for (const candidate of this.candidates.values()) void candidate.run(() => this.pause(candidate));
  }

  private enter(place: string, election: Election, participant: Participant): void {
    if (participant.onLeadershipAcquired === undefined && participant.onLeadershipLost === undefined) {
      throw new LockOptionsError(
        `${place}: the class has neither onLeadershipAcquired(lock) nor onLeadershipLost(lock), so nothing would happen. Add one.`,
      );
    }
    const { key, ttl, store } = election;
    const candidate = this.candidates.get(key) ?? this.newCandidate(election);
    if (candidate.election.ttl !== ttl || candidate.election.store !== store) {
      throw new LockOptionsError(
        `${place}: another provider takes part in this election with another ttl or store. Give both the same.`,
      );
    }
    if (!candidate.participants.includes(participant)) candidate.participants.push(participant);
  }

  private newCandidate(election: Election): Candidate {
    const candidate = new Candidate(this.runtime, election, (what, error) => {
      const text = error instanceof Error ? error.message : String(error);
      this.logger.error(
        `Election "${election.key}": ${what}: ${text}`,
        error instanceof Error ? error.stack : undefined,
      );
    });
    this.candidates.set(election.key, candidate);
    return candidate;
  }

  /** Others get their chance first, and an error that stays does not fill the log. */
  private async pause({ election }: Candidate): Promise<void> {
    const { ttl } = this.runtime.resolve({ ttl: election.ttl }, '@LeaderElection()');
    await sleep(this.runtime.engine.clock, ttl / 3, { keepAlive: false });
  }
}
