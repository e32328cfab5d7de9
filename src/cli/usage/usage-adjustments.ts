/** `sluice usage adjustments`: lists the adjustments of a period, through a running instance. */
import { formatMoney } from '../../base/money.ts';
import { printableJson } from '../../base/text/printable.ts';
import { formatTable } from '../../base/text/table.ts';
import type {
  AdjustmentList,
  AdjustmentRow,
} from '../../extensions/usage/adjustment-list-route.ts';
import { print, printError } from '../program.ts';
import type { ListFlags } from './usage.ts';
import { checkClient, checkedAdminOf, download, invalidList, parseList } from './usage.ts';
import { shortTime } from './usage-table.ts';

/**
 * Prints the adjustments. Returns the exit code, which is 1 if the request fails.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function listAdjustmentsCommand(
  client: string | undefined,
  flags: ListFlags,
): Promise<number> {
  const admin = checkedAdminOf(flags);
  checkClient(client);

  let output: string;
  try {
    output = outputOf(await download(admin, '/adjustments', client, flags), flags);
  } catch (error) {
    printError(error);
    return 1;
  }
  await print(output);
  return 0;
}

function outputOf(text: string, { csv, json }: ListFlags): string {
  if (csv) {
    if (!text.startsWith('key,label,id,')) throw invalidList();
    return text;
  }

  const list = parseList<AdjustmentList>(text, 'adjustments');
  return json ? `${printableJson(list)}\n` : tableOf(list.adjustments);
}

/** Returns a table with the oldest adjustment first. */
function tableOf(rows: readonly AdjustmentRow[]): string {
  if (rows.length === 0) return 'no adjustments in this period\n';

  const orderOf = ({ at, key, id }: AdjustmentRow): string => `${at} ${key} ${id}`;
  const sorted = rows.toSorted((a, b) => (orderOf(a) < orderOf(b) ? -1 : 1));
  return formatTable(
    ['KEY', 'LABEL', 'ID', 'UNITS', 'AT', 'REASON'],
    sorted.map(({ key, label, id, units, currency, at, reason }) => {
      const amount = currency === undefined ? String(units) : formatMoney(units);
      return [key, label, id, amount, shortTime(at), reason];
    }),
  );
}
