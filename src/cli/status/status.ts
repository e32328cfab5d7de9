/** `sluice status`: prints what the top of the dashboard says about a running instance. */
import { printableJson } from '../../base/text/printable.ts';
import type { Snapshot } from '../../extensions/dashboard/snapshot/snapshot-schema.ts';
import { AdminResponseError, callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { print, printError } from '../program.ts';
import { FLEET_TIMEOUT_MS } from '../top/top.ts';
import type { StatusReport } from './status-report.ts';
import { fleetHint, statusReport, statusText } from './status-report.ts';

/** The flags of `sluice status`, as they were typed. */
export interface StatusFlags {
  readonly admin?: string;
  readonly fleet?: boolean;
  readonly json?: boolean;
}

/**
 * Returns the exit code: 1 if the instance gives no answer, or has a problem of the level `bad`.
 * With `--fleet`, such a problem of any other instance counts, too.
 * @param version the version of this program, which may differ from the instance's version
 * @throws SluiceError SLUICE_USAGE if a flag is wrong
 */
export async function statusCommand(flags: StatusFlags, version: string): Promise<number> {
  const admin = parseAdminFlag(flags.admin);
  const asksFleet = flags.fleet === true;

  let snapshot: Snapshot;
  try {
    snapshot = await fetchSnapshot(admin, asksFleet);
  } catch (error) {
    printError(error);
    return 1;
  }

  let report: StatusReport;
  try {
    report = statusReport(snapshot, admin.url, asksFleet);
  } catch (error) {
    // The format of a snapshot may change in any release. Within one release, this is a bug.
    if (snapshot.version === version) throw error;
    printError(
      `${admin.url} runs Sluice ${snapshot.version}, whose status version ${version} cannot read ` +
        '(use the same version as the instance)',
    );
    return 1;
  }

  const text = flags.json === true ? printableJson(report) : statusText(report);
  const hint = asksFleet || flags.json === true ? undefined : fleetHint(snapshot);
  await print(hint === undefined ? `${text}\n` : `${text}\n\n${hint}\n`);
  return report.level === 'bad' ? 1 : 0;
}

async function fetchSnapshot(admin: AdminListener, asksFleet: boolean): Promise<Snapshot> {
  const wrongAddress = `${admin.url} is not the admin listener of Sluice (check --admin)`;
  const options = asksFleet ? { timeoutMs: FLEET_TIMEOUT_MS } : {};

  let body: unknown;
  try {
    body = await callAdmin(admin, `/v1/snapshot?fleet=${asksFleet}`, options);
  } catch (error) {
    const lacksRoute = error instanceof AdminResponseError && error.status === 404;
    throw lacksRoute ? new Error(wrongAddress, { cause: error }) : error;
  }
  if (!isSnapshot(body)) throw new Error(wrongAddress);
  if (body.verdict === undefined) {
    const instance = `${admin.url} runs Sluice ${body.version}`;
    throw new Error(`${instance}, which sends no status (use the same version as the instance)`);
  }
  return body;
}

/** Checks only a few fields, because importing the full schema would load the admin routes. */
function isSnapshot(body: unknown): body is Snapshot {
  if (typeof body !== 'object' || body === null) return false;
  return 'version' in body && 'instance' in body && 'notReadyReasons' in body;
}
