import { Inject, Injectable } from '@nestjs/common';
import { HttpAdapterHost } from '@nestjs/core';
import { Startup, type StartupParticipant } from '../../nest/lifecycle.module.js';
import type { InstanceState } from '../claims/head-start.js';

/** Tells whether the application has started, and whether it serves requests. */
@Injectable()
export class InstanceStatus implements StartupParticipant {
  private hasStarted = false;

  constructor(
    @Inject(HttpAdapterHost) private readonly http: HttpAdapterHost,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  get state(): InstanceState {
    // An application context and a microservice have no adapter. `HttpAdapterHost.listening` needs Nest 11.
    const adapter = this.http.httpAdapter as { getHttpServer(): { listening?: boolean } | undefined } | null;
    if (adapter?.getHttpServer()?.listening) return 'listening';
    return this.hasStarted ? 'started' : 'starting';
  }

  afterBootstrap(): Promise<void> {
    this.hasStarted = true;
    return Promise.resolve();
  }
}
