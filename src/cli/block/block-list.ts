/** `sluice block --list`: shows who is blocked, through a running instance. */
import { shellWord } from '../../base/text/shell-word.ts';
import { formatTable } from '../../base/text/table.ts';
import { writtenId } from '../../customers/client-id.ts';
import { listClients } from '../client/admin-client.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { print, printError } from '../program.ts';

/** An entry in the response to `GET /v1/blocked`. */
interface Block {
  readonly client: string;
  /** It is missing if the token may not read customers. */
  readonly label?: string;
  readonly source?: 'file';
  readonly expires?: string;
  readonly reason?: string;
}

/**
 * Prints all blocks. Returns the exit code, which is 1 if a page of the list cannot be read.
 * @throws SluiceError SLUICE_USAGE if the address of the admin listener is invalid
 */
export async function blockListCommand(adminFlag: string | undefined): Promise<number> {
  const admin = parseAdminFlag(adminFlag);
  try {
    const blocks = await listClients<Block>(admin, '/v1/blocked');
    await print(blocks.length === 0 ? 'no client is blocked\n' : tableOf(blocks));
    return 0;
  } catch (error) {
    printError(error);
    return 1;
  }
}

function tableOf(blocks: readonly Block[]): string {
  const hasLabels = blocks.some(({ label }) => label !== undefined);
  const headings = ['client', ...(hasLabels ? ['label'] : []), 'ends', 'reason'];
  const rows = blocks.map((block) => rowOf(block, hasLabels));
  return formatTable(headings, rows);
}

function rowOf(block: Block, hasLabels: boolean): string[] {
  const { client, label = '-', source, expires = 'never', reason = '' } = block;
  // `sluice unblock` trims its arguments, but a pattern may end with a space.
  const argument = shellWord(writtenId(client).replace(/ $/, '%20'));
  const note = source === 'file' ? '(in the configuration file)' : reason;
  return [argument, ...(hasLabels ? [label] : []), expires, note];
}
