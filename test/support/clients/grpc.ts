/** A gRPC service and its client. Messages are plain text. */
import type {
  CallOptions,
  ClientDuplexStream,
  ClientReadableStream,
  ClientWritableStream,
  MethodDefinition,
  ServerDuplexStream,
  ServerReadableStream,
  ServerUnaryCall,
  ServerWritableStream,
  sendUnaryData,
} from '@grpc/grpc-js';
import { Client, credentials, Metadata, Server, ServerCredentials } from '@grpc/grpc-js';

const toBytes = (text: string): Buffer => Buffer.from(text);
const toText = (bytes: Buffer): string => bytes.toString();

function method(
  name: string,
  requestStream: boolean,
  responseStream: boolean,
): MethodDefinition<string, string> {
  const path = `/test.Echo/${name}`;
  const request = { requestStream, requestSerialize: toBytes, requestDeserialize: toText };
  return {
    path,
    ...request,
    responseStream,
    responseSerialize: toBytes,
    responseDeserialize: toText,
  };
}

const METHODS = {
  unary: method('Unary', false, false),
  download: method('Download', false, true),
  upload: method('Upload', true, false),
  chat: method('Chat', true, true),
};

export type EchoService = {
  unary?: (call: ServerUnaryCall<string, string>, reply: sendUnaryData<string>) => void;
  download?: (call: ServerWritableStream<string, string>) => void;
  upload?: (call: ServerReadableStream<string, string>, reply: sendUnaryData<string>) => void;
  chat?: (call: ServerDuplexStream<string, string>) => void;
};

export async function startGrpcServer(
  service: EchoService,
  port = 0,
  host = '127.0.0.1',
): Promise<{ readonly server: Server; readonly port: number }> {
  const server = new Server({ 'grpc.max_receive_message_length': -1 });
  server.addService(METHODS, service);
  const bound = await new Promise<number>((resolve, reject) => {
    server.bindAsync(`${host}:${port}`, ServerCredentials.createInsecure(), (error, actual) =>
      error === null ? resolve(actual) : reject(error),
    );
  });
  return { server, port: bound };
}

export class EchoClient {
  readonly #client: Client;

  /** @param ports of which the client uses the first one that accepts connections */
  constructor(...ports: readonly number[]) {
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    this.#client = new Client(`ipv4:${addresses.join()}`, credentials.createInsecure(), {
      'grpc.max_receive_message_length': -1,
      'grpc.use_local_subchannel_pool': 1,
    });
  }

  /** @throws ServiceError */
  unary(text: string, metadata = new Metadata(), options: CallOptions = {}): Promise<string> {
    const { path } = METHODS.unary;
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        path,
        toBytes,
        toText,
        text,
        metadata,
        options,
        (error, reply) => (error === null ? resolve(reply ?? '') : reject(error)),
      );
    });
  }

  download(text: string, options: CallOptions = {}): ClientReadableStream<string> {
    const { path } = METHODS.download;
    return this.#client.makeServerStreamRequest(
      path,
      toBytes,
      toText,
      text,
      new Metadata(),
      options,
    );
  }

  upload(): { readonly stream: ClientWritableStream<string>; readonly reply: Promise<string> } {
    const { promise: reply, resolve, reject } = Promise.withResolvers<string>();
    const stream = this.#client.makeClientStreamRequest(
      METHODS.upload.path,
      toBytes,
      toText,
      (error, text) => (error === null ? resolve(text ?? '') : reject(error)),
    );
    return { stream, reply };
  }

  chat(options: CallOptions = {}): ClientDuplexStream<string, string> {
    return this.#client.makeBidiStreamRequest(METHODS.chat.path, toBytes, toText, options);
  }

  close(): void {
    this.#client.close();
  }
}

/** Returns the option `deadline` of a call, in Unix milliseconds. gRPC uses the real clock. */
export function deadlineIn(ms: number): number {
  return Date.now() + ms;
}
