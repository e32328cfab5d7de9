/** Binds the servers of the gateway to TCP ports and Unix sockets. */

import { chmodSync, rmSync, statSync } from 'node:fs';
import type { AddressInfo, Server, Socket } from 'node:net';
import { connect } from 'node:net';
import { canonicalIp, UNIX_PEER } from '../../base/network/ip-address.ts';
import { socketPath } from '../../config/addresses/address.ts';
import { cannotListen } from '../../config/addresses/cannot-listen.ts';
import type { Address } from '../../config/config.ts';

/** The connections that may wait to be accepted. The kernel may allow fewer. */
const BACKLOG = 4_096;
/** Like a port of loopback, a Unix socket is open to all users who may enter its folder. */
const SOCKET_MODE = 0o666;

/**
 * Starts to listen, and returns the address with the port that was actually bound.
 * @param setting names the setting of the address, for the error message
 * @throws SluiceError with code SLUICE_LISTEN
 */
export function listen(server: Server, address: Address, setting: string): Promise<Address> {
  const path = socketPath(address.host);
  return new Promise((resolve, reject) => {
    const failed = (error: Error): void => reject(cannotListen(address, error, setting));
    server.once('error', failed);
    server.listen({ ...(path === undefined ? address : { path }), backlog: BACKLOG }, () => {
      server.off('error', failed);
      if (path !== undefined) chmodSync(path, SOCKET_MODE);
      const bound = server.address() as AddressInfo;
      resolve(path === undefined ? { host: bound.address, port: bound.port } : address);
    });
  });
}

/** Deletes the Unix socket of an instance that has crashed, which would block the address. */
export async function removeUnusedSocket(address: Address | undefined): Promise<void> {
  const path = address && socketPath(address.host);
  if (path === undefined) return;

  await new Promise<void>((resolve) => {
    const socket = connect(path, () => socket.destroy());
    // The system also refuses connections to other files.
    socket.on('error', (error) => {
      if ('code' in error && error.code === 'ECONNREFUSED' && statSync(path).isSocket())
        rmSync(path);
    });
    socket.on('close', () => resolve());
  });
}

/**
 * Returns the canonical IP address of a connection that `server` has just accepted, or `UNIX_PEER`.
 *
 * Returns `undefined` if the client has already reset the connection. The caller must then close it
 * unread: the kernel still delivers its requests, and no block or limit would find their sender.
 */
export function peerOf(socket: Socket, server: Server): string | undefined {
  const { remoteAddress } = socket;
  if (remoteAddress !== undefined) return canonicalIp(remoteAddress);
  return typeof server.address() === 'string' ? UNIX_PEER : undefined;
}
