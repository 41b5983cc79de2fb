import { Logger, type ArgumentsHost, type ExecutionContext, type Type } from '@nestjs/common';
import {
  BaseExceptionFilter,
  DiscoveryService,
  HttpAdapterHost,
  MetadataScanner,
  type ModulesContainer,
} from '@nestjs/core';
import { ContextCreator } from '@nestjs/core/helpers/context-creator.js';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host.js';
import { from, isObservable, mergeMap, of } from 'rxjs';
import { decoratedClasses } from './discovery/decorated-classes.js';
import type { LockHandling } from './interceptors/lock.handling.js';
import { LockInterceptor } from './interceptors/lock.interceptor.js';
import { unmetScopeRequirement } from './interceptors/scope.requirements.js';
import { isEvent, isUnconverted, raiseTransportError } from './interceptors/transport.errors.js';

/*
 * Adds an exception filter, and where necessary `LockInterceptor`, to the handlers of an application.
 *
 * Nest's public APIs do not suffice. `APP_INTERCEPTOR` costs an empty Fastify route more than half of its throughput, and must be
 * declared before the application's methods are known. `APP_FILTER` loses to the application's catch-all filter, hides that filter
 * if it wins, and reaches neither gateways nor the microservices of a hybrid application.
 *
 * This file therefore wraps `ContextCreator.createContext()`, with which every transport collects the enhancers of a handler. It is
 * the only place that depends on these internals of Nest, and the package tests run it on every supported major version.
 */

const FILTERS = '__exceptionFilters__';
const INTERCEPTORS = '__interceptors__';
const SSE = '__sse__';

/** An exception filter in Nest's internal representation. */
interface Filter {
  readonly exceptionMetatypes: readonly object[];
  func(error: unknown, host: ArgumentsHost): unknown;
}

/** Selects a filter for an error, or sends the transport's default response. HTTP and GraphQL have `next`, the others `handle`. */
interface ExceptionsHandler {
  setCustomFilters(filters: Filter[]): void;
  next?(error: unknown, host: ArgumentsHost): unknown;
  handle?(error: unknown, host: ArgumentsHost, isEvent: boolean): unknown;
}

/** The members of Nest's `ContextCreator` subclasses that are used here. */
interface Creator {
  readonly container?: { getModules(): Modules };
  readonly moduleContext?: string;
  createContext: (this: Creator, instance: object, handler: Handler, kind: string, ...scope: unknown[]) => unknown[];
  create(instance: object, handler: Handler, module: string | undefined, ...scope: unknown[]): ExceptionsHandler;
}

type Handler = (...args: unknown[]) => unknown;

export interface EnhancerOptions {
  readonly handling?: LockHandling;
  /** The `interceptor` option of `LockModule`. */
  readonly interceptor?: boolean | undefined;
}

/** A property rather than a `WeakMap`, because with Nest's `instrument` option a provider may receive a Proxy of the container. */
const ENHANCERS = Symbol('enhancers');
type Modules = ModulesContainer & { [ENHANCERS]?: HandlerEnhancers };

const logger = new Logger('LockModule');
let isInstalled = false;

/**
 * Enhances the handlers of an application. Call it from a provider: Nest creates all providers before it registers a handler.
 *
 * @param options the options of `LockModule`. Without them, those of an earlier call are kept.
 */
export function enhanceHandlers(modules: Modules, http: HttpAdapterHost, options?: EnhancerOptions): void {
  if (options !== undefined || modules[ENHANCERS] === undefined)
    modules[ENHANCERS] = new HandlerEnhancers(modules, http, options ?? {});
  if (isInstalled) return;
  isInstalled = true;

  const prototype = ContextCreator.prototype as unknown as Creator;
  const { createContext } = prototype;
  prototype.createContext = function (instance, handler, kind, ...scope) {
    const found = createContext.call(this, instance, handler, kind, ...scope);
    if (kind !== FILTERS && kind !== INTERCEPTORS) return found;
    const enhancers = this.container?.getModules()[ENHANCERS];
    if (enhancers === undefined) return found;
    if (kind === INTERCEPTORS) return enhancers.intercepts(handler) ? [enhancers.interceptor, ...found] : found;

    const { moduleContext } = this;
    const withoutOurFilter = (): ExceptionsHandler => {
      const exceptions = this.create(instance, handler, moduleContext, ...scope);
      exceptions.setCustomFilters([...(found as Filter[])].reverse());
      return exceptions;
    };
    // Nest tries the last filter first.
    return [...found, enhancers.filterFor(instance, handler, withoutOurFilter)];
  };
}

/** Acts as the class in `@Catch()`, but also matches errors from another copy of this package. */
const UNCONVERTED_LOCK_ERRORS = [{ [Symbol.hasInstance]: isUnconverted }];

class HandlerEnhancers {
  readonly interceptor: LockInterceptor;
  #interceptsAll: boolean | undefined;

  constructor(
    private readonly modules: ModulesContainer,
    private readonly http: HttpAdapterHost,
    private readonly options: EnhancerOptions,
  ) {
    this.interceptor = new LockInterceptor(options.handling);
    this.#interceptsAll = options.interceptor;
  }

  /** Whether a handler needs the interceptor even if it has no decorator of this package. */
  intercepts(handler: Handler): boolean {
    this.#interceptsAll ??= this.#isScopeRequired();
    // Nest sends the message of an error in an event stream to the client, without calling a filter.
    return this.#interceptsAll || Reflect.hasMetadata(SSE, handler);
  }

  /** Returns a filter that converts a lock error and passes it on to the application's filters. */
  filterFor(instance: object, handler: Handler, remaining: () => ExceptionsHandler): Filter {
    return {
      exceptionMetatypes: UNCONVERTED_LOCK_ERRORS,
      func: (error, host) => {
        const context = new ExecutionContextHost(host.getArgs(), instance.constructor as Type, handler);
        context.setType(host.getType());
        const handled = raiseTransportError(error, context, this.options.handling?.errors, (exception) => {
          const exceptions = remaining();
          return exceptions.next
            ? exceptions.next(exception, host)
            : exceptions.handle?.(exception, host, isEvent(context));
        });
        return this.#asFilterResult(handled, context);
      },
    };
  }

  /** Adapts the result of the application's filter, which may have thrown, to what the transport expects of a filter. */
  #asFilterResult(handled: Promise<unknown>, context: ExecutionContext): unknown {
    switch (context.getType<string>()) {
      case 'rpc':
        return from(handled).pipe(mergeMap((result) => (isObservable(result) ? result : of(result))));
      // HTTP and WebSocket handlers do not await a filter, so a rejection would crash the process.
      case 'http':
        return handled
          .catch((error: unknown) => new BaseExceptionFilter(this.http.httpAdapter).catch(error, context))
          .catch((error: unknown) => logger.error(error));
      case 'ws':
        return handled.catch((error: unknown) => logger.error(error));
      default:
        return handled;
    }
  }

  #isScopeRequired(): boolean {
    const reason = this.options.handling?.abortOnDisconnect
      ? 'The option abortOnDisconnect'
      : findScopeRequirement(this.modules);
    if (reason === undefined) return false;
    logger.log(
      `${reason} needs the current request, so LockInterceptor wraps every handler. To avoid that cost, set interceptor: false ` +
        'in LockModule, and add @UseInterceptors(LockInterceptor) to the handlers that need it.',
    );
    return true;
  }
}

/** Returns the location of the first method that needs its caller to open a {@link LockScope}. */
function findScopeRequirement(modules: ModulesContainer): string | undefined {
  for (const { type, methods } of decoratedClasses(new DiscoveryService(modules), new MetadataScanner())) {
    for (const { name, method } of methods) {
      const place = unmetScopeRequirement(type.prototype ?? {}, name, method);
      if (place !== undefined) return place;
    }
  }
  return undefined;
}
