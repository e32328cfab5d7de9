/**
 * An xDS control plane that sends limits to a rate limit service, like the one of Envoy Gateway.
 */

import { readFileSync } from 'node:fs';
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { readMessage, writeMessage } from '../clients/protobuf.ts';
import type { Certificates } from '../inputs/certificates.ts';
import type { Unit } from '../servers/rate-limit-service.ts';
import { UNITS } from '../servers/rate-limit-service.ts';
import { eventually } from '../time/eventually.ts';

const TYPE = 'type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig';
const METHOD = {
  path: '/envoy.service.discovery.v3.AggregatedDiscoveryService/StreamAggregatedResources',
  requestStream: true,
  responseStream: true,
  requestSerialize: (bytes: Buffer) => bytes,
  requestDeserialize: (bytes: Buffer) => bytes,
  responseSerialize: (bytes: Buffer) => bytes,
  responseDeserialize: (bytes: Buffer) => bytes,
} as const;

/** `ratelimit.config.ratelimit.v3.RateLimitDescriptor` */
export interface XdsDescriptor {
  readonly key: string;
  readonly value?: string;
  readonly limit?: { readonly requestsPerUnit: number; readonly unit: Unit };
  readonly descriptors?: readonly XdsDescriptor[];
  readonly shadowMode?: boolean;
}

export interface XdsDomain {
  readonly domain: string;
  readonly descriptors: readonly XdsDescriptor[];
}

/** A `DiscoveryRequest`. */
export interface XdsRequest {
  readonly version: string;
  readonly nodeId: string;
  readonly typeUrl: string;
  readonly nonce: string;
  /** Set if the client rejects the response with this nonce. */
  readonly error: string | undefined;
}

export interface ControlPlane extends AsyncDisposable {
  readonly port: number;
  /** Those of all connections. */
  readonly requests: readonly XdsRequest[];
  /**
   * Sends these limits to all clients, now and later, and returns the reply of the first one.
   * A buffer is sent as a resource without any change.
   */
  publish(version: string, domains: readonly (XdsDomain | Buffer)[]): Promise<XdsRequest>;
}

/** Only accepts clients with a certificate of the authority. */
export async function startControlPlane({ ca, cert, key }: Certificates): Promise<ControlPlane> {
  const streams = new Set<ServerDuplexStream<Buffer, Buffer>>();
  const requests: XdsRequest[] = [];
  let latest: Buffer | undefined;
  const server = new Server();
  server.addService(
    { stream: METHOD },
    {
      stream: (stream: ServerDuplexStream<Buffer, Buffer>) => {
        streams.add(stream);
        if (latest !== undefined) stream.write(latest);
        stream.on('data', (bytes: Buffer) => requests.push(decodeRequest(bytes)));
        stream.on('end', () => stream.end());
        stream.on('close', () => streams.delete(stream));
        stream.on('error', () => streams.delete(stream));
      },
    },
  );
  const pair = { private_key: readFileSync(key), cert_chain: readFileSync(cert) };
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync(
      '127.0.0.1:0',
      ServerCredentials.createSsl(readFileSync(ca), [pair], true),
      (error, bound) => (error === null ? resolve(bound) : reject(error)),
    );
  });
  return {
    port,
    requests,
    publish: async (version, domains) => {
      const nonce = `nonce of ${version}`;
      latest = writeMessage([
        [1, version],
        ...domains.map(
          (domain) =>
            [
              2,
              writeMessage([
                [1, TYPE],
                [2, Buffer.isBuffer(domain) ? domain : encodeDomain(domain)],
              ]),
            ] as const,
        ),
        [4, TYPE],
        [5, nonce],
      ]);
      for (const stream of streams) stream.write(latest);
      return await eventually(`the service replies to version ${version}`, () =>
        requests.find((request) => request.nonce === nonce),
      );
    },
    [Symbol.asyncDispose]: async () => server.forceShutdown(),
  };
}

function decodeRequest(bytes: Buffer): XdsRequest {
  const request = readMessage(bytes);
  return {
    version: request.text(1) ?? '',
    nodeId: request.messages(2)[0]?.text(1) ?? '',
    typeUrl: request.text(4) ?? '',
    nonce: request.text(5) ?? '',
    error: request.messages(6)[0]?.text(2),
  };
}

function encodeDomain({ domain, descriptors }: XdsDomain): Buffer {
  return writeMessage([
    [1, domain],
    [2, domain],
    ...descriptors.map((each) => [3, encodeDescriptor(each)] as const),
  ]);
}

function encodeDescriptor({
  key,
  value,
  limit,
  descriptors = [],
  shadowMode,
}: XdsDescriptor): Buffer {
  return writeMessage([
    [1, key],
    [2, value],
    [
      3,
      limit &&
        writeMessage([
          [1, UNITS[limit.unit]],
          [2, limit.requestsPerUnit],
        ]),
    ],
    ...descriptors.map((each) => [4, encodeDescriptor(each)] as const),
    [5, shadowMode === true ? 1 : undefined],
  ]);
}
