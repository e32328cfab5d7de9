/** Binds the TCP servers of the gateway. */
import { chmodSync, rmSync, statSync } from 'node:fs';
import type { AddressInfo, Server } from 'node:net';
import { connect } from 'node:net';
import { cannotListen, socketPath } from '../config/addresses.ts';
import type { Address } from '../config/config.ts';

/**
 * @param setting where another address can be set
 * @throws SluiceError with code SLUICE_LISTEN
 */
export function listen(server: Server, address: Address, setting: string): Promise<Address> {
  const path = socketPath(address.host);
  return new Promise((resolve, reject) => {
    const failed = (error: Error): void => reject(cannotListen(address, error, setting));
    server.once('error', failed);
    server.listen({ ...(path === undefined ? address : { path }), backlog: 4_096 }, () => {
      server.off('error', failed);
      // Like a port of loopback, the socket is open to all users of this machine who may enter its
      // folder.
      if (path !== undefined) chmodSync(path, 0o666);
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
