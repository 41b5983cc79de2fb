import {
  Body,
  ConflictException,
  Controller,
  Get,
  HttpCode,
  NotFoundException,
  Param,
  Post,
  Res,
  Sse,
  type MessageEvent,
} from '@nestjs/common';
import type { Response } from 'express';
import { map, type Observable } from 'rxjs';
import { anyResponds } from '../harness/client.js';
import { canPause } from '../harness/cluster.js';
import type { ScenarioName } from '../harness/demo-contract.js';
import { readPitfalls, tryPitfall, type Pitfall, type PitfallResult } from './pitfalls.js';
import { codeOf } from './shown-code.js';
import { Stage } from './stage.js';

const NO_INSPECTOR =
  'The instances serve the inspector, and none is running. On the demo page, resume an instance or run a strategy. Then reload this page.';

@Controller()
export class PageController {
  constructor(private readonly stage: Stage) {}

  @Sse('events')
  events(): Observable<MessageEvent> {
    return this.stage.events.pipe(map((event) => ({ data: JSON.stringify(event) })));
  }

  @Get('code/:scenario/:protection')
  code(@Param('scenario') scenario: string, @Param('protection') protection: string): Promise<string> {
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
    this.stage.open(name);
  }

  @Post('instances/:name/:action')
  async act(@Param('name') name: string, @Param('action') action: string): Promise<void> {
    if (action !== 'kill' && action !== 'pause' && action !== 'resume') throw new NotFoundException();
    const { demo } = this.stage;
    const state = demo.instances.find((each) => each.name === name)?.state;
    // A second click, or another tab, may have killed it.
    if (action === 'kill' && (state === undefined || state === 'killed')) return;
    if (state !== 'running' && state !== 'paused') throw new ConflictException(`${name} is not running.`);
    if (action === 'pause' && !canPause()) throw new ConflictException('This system cannot pause a process.');
    await demo[action](name);
  }

  /**
   * Redirects to the application's inspector, whose port changes once all instances have exited. The browser displays
   * the response, so a failure is plain text.
   */
  @Get('inspector')
  async inspector(@Res() response: Response): Promise<void> {
    const demo = await this.stage.openedDemo().catch(() => undefined);
    const instances = demo?.instances ?? [];
    const isServed = instances.some(({ state }) => state === 'running');
    if (demo && isServed && (await anyResponds(demo.url, instances.length))) response.redirect(`${demo.url}/locks`);
    else response.status(503).type('text').send(NO_INSPECTOR);
  }

  @Get('pitfalls')
  pitfalls(): Promise<readonly Pitfall[]> {
    return readPitfalls();
  }

  @Post('pitfalls/:name')
  async pitfall(@Param('name') name: string): Promise<PitfallResult> {
    const isKnown = (await readPitfalls()).some((each) => each.name === name);
    if (!isKnown) throw new NotFoundException(`There is no pitfall "${name}".`);
    this.stage.needRedis();
    return tryPitfall(name);
  }
}
