import { Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';
import type { Request } from 'express';

/**
 * Admits requests from this machine. In production, authenticate instead: a reverse proxy makes every request look
 * local.
 */
@Injectable()
export class LocalhostGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { remoteAddress = '' } = context.switchToHttp().getRequest<Request>().socket;
    return /^(127\.|::1$|::ffff:127\.)/.test(remoteAddress);
  }
}
