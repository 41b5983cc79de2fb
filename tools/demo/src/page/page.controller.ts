import {
  Body,
  Controller,
  Get,
  HttpCode,
  Param,
  Post,
  Redirect,
  ServiceUnavailableException,
  Sse,
  type MessageEvent,
} from '@nestjs/common';
import { map, type Observable } from 'rxjs';
import type { ScenarioName } from '../harness/demo-contract.js';
import { readPitfalls, tryPitfall, type Pitfall, type PitfallResult } from './pitfalls.js';
import { codeOf } from './shown-code.js';
import { Stage } from './stage.js';

@Controller()
export class PageController {
  constructor(private readonly stage: Stage) {}

  @Sse('events')
  events(): Observable<MessageEvent> {
    return this.stage.events.pipe(map((event) => ({ data: JSON.stringify(event) })));
  }

  @Get('code/:scenario/:protection')
  code(@Param('scenario') scenario: ScenarioName, @Param('protection') protection: string): Promise<string> {
    return codeOf(scenario, protection);
  }

  /** Starts the runs. Their progress is reported through `events`. */
  @Post('run')
  @HttpCode(202)
  run(@Body() { scenario, protections }: { scenario: ScenarioName; protections: readonly string[] }): void {
    this.stage.start(scenario, protections);
  }

  @Post('stop')
  @HttpCode(202)
  stop(): void {
    this.stage.stop();
  }

  @Post('store')
  @HttpCode(202)
  store(@Body('name') name: string): void {
    void this.stage.open(name);
  }

  @Post('instances/:name/:action')
  async act(@Param('name') name: string, @Param('action') action: 'kill' | 'pause' | 'resume'): Promise<void> {
    await this.stage.demo[action](name);
  }

  /** Redirects to the application's inspector, whose port changes once all instances have exited. */
  @Get('inspector')
  @Redirect()
  inspector(): { url: string } {
    const { instances, url } = this.stage.demo;
    if (instances.length === 0) {
      throw new ServiceUnavailableException('No instance is running. The next run starts new ones.');
    }
    return { url: `${url}/locks` };
  }

  @Get('pitfalls')
  pitfalls(): Promise<readonly Pitfall[]> {
    return readPitfalls();
  }

  @Post('pitfalls/:name')
  async pitfall(@Param('name') name: string): Promise<PitfallResult> {
    this.stage.needRedis();
    return tryPitfall(name);
  }
}
