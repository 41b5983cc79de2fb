import type { DiscoveryService, ModulesContainer } from '@nestjs/core';
import { instanceOf } from '../custom-providers.js';
import { electionCallSite, electionOf, type Election } from './leader-election.decorator.js';

export type NestModule = NonNullable<ReturnType<ModulesContainer['get']>>;
type InstanceWrapper = ReturnType<DiscoveryService['getProviders']>[number];

export interface LeaderProvider {
  readonly wrapper: InstanceWrapper;
  readonly election: Election;
  readonly callSite: string;
}

export function providersOf({ providers, controllers }: NestModule): InstanceWrapper[] {
  return [...providers.values(), ...controllers.values()];
}

export function asLeader(wrapper: InstanceWrapper): LeaderProvider | undefined {
  // With `useFactory` or `useValue`, the class shows in an instance, or in the token of a factory that has not run.
  const instance = instanceOf(wrapper);
  const instances = [instance, ...wrapper.getStaticTransientInstances().map((host): unknown => host?.instance)];
  const types = instances.map((each) => (each as object | null | undefined)?.constructor);
  for (const type of [wrapper.metatype, ...types, wrapper.isFactory && !instance && wrapper.token]) {
    if (typeof type !== 'function') continue;
    const election = electionOf(type);
    if (election !== undefined) return { wrapper, election, callSite: electionCallSite(election, type) };
  }
  return undefined;
}
