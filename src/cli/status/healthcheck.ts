/**
 * `sluice healthcheck`: checks whether a running instance accepts requests, for images without a
 * shell or curl.
 */

import { reasonOf } from '../../base/errors.ts';
import { readAddress } from '../../config/addresses/read-address.ts';
import type { AdminAddress } from '../../config/quick-config.ts';
import { metricsAddressOf, WILDCARD_HOST } from '../../extensions/envoy/config/metrics-address.ts';
import { getAdmin, problemDetail } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { DEFAULT_ADMIN_ADDRESS, listenerAt, parseAdminFlag } from '../client/admin-listener.ts';
import { print } from '../program.ts';

/** The flags of `sluice healthcheck`. Each of them tells where the admin listener is. */
export interface HealthcheckFlags {
  readonly admin?: string;
  readonly config?: string;
}

/**
 * Requests `GET /readyz` and prints one line: to standard output if the instance accepts requests,
 * to standard error if it is draining, does not respond within 3 s, or is not running. Returns the
 * exit code, 0 or 1.
 * @throws SluiceError SLUICE_USAGE if `--admin` is invalid
 */
export async function healthcheckCommand(flags: HealthcheckFlags): Promise<number> {
  if (flags.admin !== undefined) return checkReadiness(parseAdminFlag(flags.admin));

  const found = await findAdmin(flags);
  return 'error' in found ? unhealthy(found.error) : checkReadiness(listenerAt(found.address));
}

async function checkReadiness(admin: AdminListener): Promise<number> {
  const url = `${admin.url}/readyz`;
  try {
    const { status, body } = await getAdmin(admin, '/readyz');
    if (status !== 200) return unhealthy(`${url} responded with ${status}${problemDetail(body)}`);
    await print(`healthy: ${url} responded with 200\n`);
    return 0;
  } catch (error) {
    return unhealthy(reasonOf(error));
  }
}

async function findAdmin(flags: HealthcheckFlags): Promise<AdminAddress> {
  if (flags.config === undefined) return findAdminWithoutFlags();
  // Loading the schema takes longer than a check without it.
  const { adminAddressOf } = await import('../../config/quick-config.ts');
  return adminAddressOf(flags.config, process.env);
}

/** The image runs the same check for `/bin/ratelimit`, whose variables move the admin listener. */
function findAdminWithoutFlags(): AdminAddress {
  const metricsAddress = metricsAddressOf(process.env);
  if (metricsAddress === undefined) return { address: DEFAULT_ADMIN_ADDRESS };

  const reading = readAddress(metricsAddress.replace(WILDCARD_HOST, '127.0.0.1'));
  if ('value' in reading) return { address: reading.value };
  return { error: `PROMETHEUS_ADDR: ${reading.error.message} (correct it, or use --admin)` };
}

function unhealthy(why: string): number {
  process.stderr.write(`unhealthy: ${why}\n`);
  return 1;
}
