/** Checks the entries `{ file: PATH }`, and the content of their files. */
import type { AddressFileUse } from '../../base/network/address-files.ts';
import { readAddressFile, whyUnusable } from '../../base/network/address-files.ts';
import { isFileEntry } from '../addresses/file-entries.ts';
import { unreadableReason } from '../certificates/pem-files.ts';
import { formatPart } from '../keys/key-sources.ts';
import { placedEntriesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Reports files that cannot be used, and files in other fields of conditions than `ip`. */
export function checkAddressFiles(context: ValidationContext): void {
  const { file } = context;
  for (const setting of ['trustedProxies', 'block', 'exempt'] as const) {
    for (const [i, entry] of file[setting].entries()) {
      if (isFileEntry(entry)) checkContent(entry.file, setting, `${setting}/${i}/file`, context);
    }
  }
  checkConditionFiles('match', context);
  checkConditionFiles('except', context);
}

function checkConditionFiles(setting: 'match' | 'except', context: ValidationContext): void {
  const { file, places } = context;
  const fields = [...file.limits.values()].flatMap((limit) =>
    placedEntriesOf(limit, setting, places),
  );
  for (const { path: fieldPath, part, values } of fields) {
    for (const [i, entry] of values.entries()) {
      if (!isFileEntry(entry)) continue;

      const path = `${places.ofEntry(fieldPath, i)}/file`;
      if (formatPart(part) === 'ip') {
        checkContent(entry.file, setting, path, context);
      } else {
        const message = 'only the ip field can read its values from a file';
        reporter(context, 'address-file').atKey(path, message, 'list the patterns here');
      }
    }
  }
}

function checkContent(
  file: string,
  use: AddressFileUse,
  path: string,
  context: ValidationContext,
): void {
  // A running instance keeps the last valid content of a file, and checks a new file itself.
  if (context.isReload) return;

  let reason: string | undefined;
  try {
    reason = whyUnusable(readAddressFile(context.pem.resolve(file)), use);
  } catch (error) {
    reason = unreadableReason(error);
  }
  if (reason === undefined) return;

  const message = `${context.places.show(path, file)} cannot be used: ${reason}`;
  const hint = 'use a file with one IP address or network per line';
  reporter(context, 'address-file').atValue(path, message, hint);
}
