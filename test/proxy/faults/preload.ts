/**
 * Runs inside Sluice, through `--import`, and makes some of its calls on sockets throw.
 *
 * A call is only affected if it comes directly from code that serves connections. The calls that
 * Node.js makes internally, and those of the log or of the client of Redis, always work. Each
 * connection gets at most one fault, so that Sluice is able to close it afterwards.
 *
 * The test sends commands to the Unix socket in `FAULTS_CONTROL`.
 */
import { hash } from 'node:crypto';
import { createServer } from 'node:http';
import { Server, Socket } from 'node:net';
import { TLSSocket, Server as TlsServer } from 'node:tls';
import { getCallSites } from 'node:util';
import type { ListenAddress } from './connection-names.ts';
import { ConnectionNames, endpointOf, machineTime } from './connection-names.ts';

/** A connection of Sluice to a client or to an upstream. */
export interface Connection {
  readonly endpoint: ListenAddress;
  /** An outgoing TCP connection has no name until it is established. */
  name: string | undefined;
  readonly openedAt: number;
}

/** One exception that was thrown. Its time is a {@link machineTime}. */
export interface ThrownFault {
  readonly connection: Connection;
  readonly at: number;
  /** The method, and the frames of Sluice that have led to its call. */
  readonly call: string;
}

/** The reply to each command. */
export interface Report {
  readonly faults: readonly ThrownFault[];
  /** The connections whose sockets Sluice has not closed. */
  readonly open: readonly Connection[];
}

export type Command = 'start' | 'stop' | 'skip-an-hour' | 'report';

/** These methods only throw instead of taking effect. The others can also throw afterwards. */
const LISTENER_METHODS = ['on', 'once', 'off', 'removeAllListeners'];
const SOCKET_METHODS = [
  'write',
  'end',
  'cork',
  'uncork',
  'pause',
  'resume',
  'read',
  'unshift',
  'destroy',
  'destroySoon',
  'resetAndDestroy',
  'setKeepAlive',
  'setNoDelay',
  ...LISTENER_METHODS,
];
const TLS_METHODS = ['disableRenegotiation', 'getPeerX509Certificate'];

const SOURCES = new URL('../../../src/', import.meta.url).href;
const SERVING_FOLDERS = /^(admin|forward-auth|http|overload|proxy)\//;
/** These functions destroy a socket after a bug. If even that fails, nothing else can be done. */
const LAST_RESORTS: ReadonlySet<string> = new Set(['onBug', 'closeAfterBug']);
const MAX_FRAMES = 24;
/** The first call with a certain stack throws with this probability. */
const FIRST_PROBABILITY = 0.2;
const HOUR_MS = 3_600_000;

const connections = new WeakMap<Socket, Connection>();
const open = new Map<Socket, Connection>();
const faults = new Map<Connection, ThrownFault>();
const callsByStack = new Map<string, number>();
let isInjecting = false;

function track(socket: Socket, endpoint: ListenAddress, name: string | undefined): Connection {
  const connection = { endpoint, name, openedAt: machineTime() };
  connections.set(socket, connection);
  open.set(socket, connection);
  return connection;
}

function trackAcceptedSockets(): void {
  const names = new ConnectionNames();
  const { emit } = Server.prototype;
  Reflect.set(Server.prototype, 'emit', function (this: Server, ...args: [string, Socket]) {
    const [event, socket] = args;
    // A TLS server of Sluice gets sockets that another server has accepted.
    if (event === 'connection' && this !== control && !(this instanceof TlsServer)) {
      const endpoint = endpointOf(this);
      track(socket, endpoint, names.next(endpoint, socket.remotePort));
    }
    return Reflect.apply(emit, this, args);
  });
}

function trackOpenedSockets(): void {
  const names = new ConnectionNames();
  const { connect } = Socket.prototype;
  Reflect.set(Socket.prototype, 'connect', function (this: Socket, ...args: unknown[]) {
    // `net.connect` passes its arguments as one array.
    const { path, port } = args.flat()[0] as { path?: string; port: number };
    const connection = track(this, path ?? port, path && names.next(path, undefined));
    this.once('connect', () => {
      connection.name ??= names.next(port, this.localPort);
    });
    return Reflect.apply(connect, this, args);
  });
}

/** Returns the frames of Sluice, or nothing if the caller of the method must not be affected. */
function framesOfSluice(): string[] {
  const sites = getCallSites(MAX_FRAMES).filter(({ scriptName }) => scriptName !== import.meta.url);
  const caller = sites[0]?.scriptName ?? '';
  if (!caller.startsWith(SOURCES) || !SERVING_FOLDERS.test(caller.slice(SOURCES.length))) return [];

  if (LAST_RESORTS.has(sites[0]?.functionName ?? '')) return [];

  return sites
    .filter(({ scriptName }) => scriptName.startsWith(SOURCES))
    .map(({ scriptName, lineNumber }) => `${scriptName.slice(SOURCES.length)}:${lineNumber}`);
}

/**
 * Decides whether this call throws, and whether it does so before or after it has taken effect.
 *
 * With one probability for all calls, nearly every fault would hit the write of a response, and
 * hardly any would hit a timeout. The probability therefore falls with each call that has the same
 * stack. The result depends only on the seed, the stack and that count.
 */
function drawFault(socket: Socket, method: string): 'before' | 'after' | undefined {
  // A TLS socket of a server wraps the socket that was accepted.
  const connection = connections.get(socket) ?? connections.get(Reflect.get(socket, '_parent'));
  if (!isInjecting || connection === undefined || faults.has(connection)) return undefined;
  const frames = framesOfSluice();
  if (frames.length === 0) return undefined;

  const call = `${method} at ${frames.join(' < ')}`;
  const count = (callsByStack.get(call) ?? 0) + 1;
  callsByStack.set(call, count);
  const random = hash('sha256', `${process.env['FAULTS_SEED']} ${call} ${count}`, 'buffer');
  if (random.readUInt32BE() / 2 ** 32 >= FIRST_PROBABILITY / count) return undefined;

  const isLate = !LISTENER_METHODS.includes(method) && random.readUInt8(4) % 2 === 0;
  const moment = isLate ? 'after' : 'before';
  faults.set(connection, { connection, at: machineTime(), call: `${moment} ${call}` });
  return moment;
}

function makeUnreliable(prototype: Socket, method: string): void {
  const original = Reflect.get(prototype, method);
  Reflect.set(prototype, method, function (this: Socket, ...args: unknown[]) {
    const moment = drawFault(this, method);
    if (moment === undefined) return Reflect.apply(original, this, args);

    if (moment === 'after') Reflect.apply(original, this, args);
    throw new Error(`injected fault in ${method}`);
  });
}

/** Lets the timeouts of clients expire, which are too long to affect anybody on a slow machine. */
function skipAnHour(): void {
  const now = performance.now.bind(performance);
  performance.now = () => now() + HOUR_MS;
}

function report(): Report {
  for (const socket of open.keys()) if (socket.destroyed) open.delete(socket);
  return { faults: [...faults.values()], open: [...open.values()] };
}

const control = createServer((request, response) => {
  const command = request.url?.slice(1);
  if (command === 'start') isInjecting = true;
  if (command === 'stop') isInjecting = false;
  if (command === 'skip-an-hour') skipAnHour();
  response.end(JSON.stringify(report()));
});
control.listen(process.env['FAULTS_CONTROL']).unref();

trackAcceptedSockets();
trackOpenedSockets();
for (const method of TLS_METHODS) makeUnreliable(TLSSocket.prototype, method);
for (const method of SOCKET_METHODS) makeUnreliable(Socket.prototype, method);
