import {
  credentials,
  makeGenericClientConstructor,
  type ClientDuplexStream,
  type ClientReadableStream,
  type ClientUnaryCall,
  type ClientWritableStream,
  type Metadata,
  type requestCallback,
  type ServiceDefinition,
} from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import { Transport, type GrpcOptions } from '@nestjs/microservices';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../../tools/servers/ports.js';

/** The four kinds of call. Which one a name takes depends on its definition. */
export interface GrpcMethod {
  (metadata: Metadata, callback: requestCallback<unknown>): ClientWritableStream<object>;
  (request: object, callback: requestCallback<unknown>): ClientUnaryCall;
  (request: object): ClientReadableStream<unknown>;
  (): ClientDuplexStream<object, unknown>;
}

export interface GrpcEndpoint {
  readonly transport: GrpcOptions;
  /** Returns a method of a service, on a connection that {@link close} ends. */
  readonly method: (service: string, name: string) => GrpcMethod;
  readonly close: () => void;
}

/** Writes the definitions of the package `shop` to a file, and returns what its server and its clients need. */
export async function grpcEndpoint(definitions: string): Promise<GrpcEndpoint> {
  const folder = mkdtempSync(join(tmpdir(), 'grpc-'));
  const protoPath = join(folder, 'shop.proto');
  writeFileSync(protoPath, `syntax = "proto3"; package shop; ${definitions}`);
  const url = `127.0.0.1:${await freePort()}`;
  const services = loadSync(protoPath, { longs: String });
  const clients: { close(): void }[] = [];
  return {
    transport: { transport: Transport.GRPC, options: { url, package: 'shop', protoPath } },
    method: (service, name) => {
      const Client = makeGenericClientConstructor(services[`shop.${service}`] as ServiceDefinition, service);
      const client = new Client(url, credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 });
      clients.push(client);
      return client[name]!.bind(client) as GrpcMethod;
    },
    close: () => {
      for (const client of clients) client.close();
      rmSync(folder, { recursive: true });
    },
  };
}
