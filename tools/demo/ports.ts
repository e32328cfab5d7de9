/** Chooses the ports of the demo: the one of a flag, otherwise the usual one, otherwise any. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { freePort } from '../../test/support/machine/free-port.ts';

/** The instances use this port and the following ones. */
export const FIRST_GATEWAY_PORT = 8080;
/** The admin ports count down, because 9089 is that of forward auth, and 9090 of Prometheus. */
export const FIRST_ADMIN_PORT = 9088;
/** The demo leaves the default of Prometheus, 9090, to a Prometheus that the user runs. */
export const PROMETHEUS_PORT = 9099;
export const GRAFANA_PORT = 3000;

/** The ports that the user has chosen with flags. */
export interface Ports {
  readonly gateways: readonly number[];
  readonly admins: readonly number[];
  readonly prometheus: number | undefined;
  readonly grafana: number | undefined;
}

/** Returns the ports of all programs of the demo as one list. */
export function listPorts({ gateways, admins, prometheus, grafana }: Ports): number[] {
  return [...gateways, ...admins, prometheus, grafana].filter((port) => port !== undefined);
}

/** Returns `usual` unless a flag or another program has taken it, and otherwise a free port. */
export async function usualOrFreePort(usual: number, chosen: Ports): Promise<number> {
  const isReserved = listPorts(chosen).includes(usual);
  return isReserved || (await isInUse(usual)) ? freePort() : usual;
}

/** Returns the first of the chosen ports that another program uses. */
export async function firstPortInUse(chosen: Ports): Promise<number | undefined> {
  for (const port of listPorts(chosen)) {
    if (await isInUse(port)) return port;
  }
  return undefined;
}

/** macOS lets a program listen on 127.0.0.1 in front of a server that listens on all addresses. */
async function isInUse(port: number): Promise<boolean> {
  return !(await canListen(port)) || (await acceptsConnections(port));
}

async function canListen(port: number): Promise<boolean> {
  const probe = createServer().listen(port, '127.0.0.1');
  try {
    await once(probe, 'listening');
  } catch {
    return false;
  }
  await probe[Symbol.asyncDispose]();
  return true;
}

async function acceptsConnections(port: number): Promise<boolean> {
  const socket = connect(port, 'localhost');
  try {
    await once(socket, 'connect');
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
