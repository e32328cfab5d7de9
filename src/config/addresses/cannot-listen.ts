/** The error for an address on which Sluice cannot listen. */
import { codeOf, reasonOf, SluiceError } from '../../base/errors.ts';
import type { Address } from './address.ts';
import { formatAddress } from './address.ts';

/** The default port of peers. Other programs with the gossip protocol of memberlist use it, too. */
const PEERS_PORT = 7946;

/** Flags with the same meaning as a setting of the file. */
const FLAGS: Readonly<Record<string, string>> = {
  listen: '--listen',
  'admin.listen': '--admin',
  'peers.listen': '--peers',
  'rateLimitService.listen': '--rls-listen',
};

/** Explains why a listener could not start. `setting` names its address, such as `admin.listen`. */
export function cannotListen(address: Address, cause: unknown, setting: string): SluiceError {
  const reason = reasonNotToListen(address, cause, setting);
  const message = `cannot listen on ${formatAddress(address)}: ${reason}`;
  return new SluiceError('SLUICE_LISTEN', message, { cause });
}

function reasonNotToListen({ port }: Address, cause: unknown, setting: string): string {
  const flag = FLAGS[setting];
  const where = flag === undefined ? setting : `${flag}, or ${setting} in the file`;
  const fix = `choose another address with ${where}`;

  switch (codeOf(cause)) {
    case 'EADDRINUSE': {
      const otherPrograms = port === PEERS_PORT ? ', Docker Swarm, Serf or MetalLB' : '';
      return `address in use (another Sluice${otherPrograms}? ${fix})`;
    }
    case 'EADDRNOTAVAIL':
      return `not an address of this machine (${fix})`;
    case 'EACCES':
      return (
        'not permitted (a port below 1024 requires privileges; a Unix socket requires an ' +
        'existing, writable directory)'
      );
    default:
      return reasonOf(cause);
  }
}
