/**
 * Checks every certificate of a chain or a CA bundle.
 *
 * Node.js reads a bundle up to its first invalid certificate, and OpenSSL takes a certificate with
 * a damaged BEGIN line for a comment. Neither reports an error, so the damage would show only when
 * a connection needs a lost certificate. Other text, and blocks such as keys, may stand between the
 * certificates.
 */
import { X509Certificate } from 'node:crypto';

/** A fault of a file. `error` continues a sentence after the file name, and quotes nothing. */
export interface FileFault {
  readonly error: string;
  readonly hint?: string;
}

/** The lines from a BEGIN line to its END line, as indexes into the lines of the file. */
interface PemBlock {
  readonly label: string;
  readonly begin: number;
  readonly end: number;
}

/** A line that OpenSSL takes for the start or the end of a block. */
const BOUNDARY = /^\uFEFF?-----(BEGIN|END) ([A-Z0-9 #.]+)-----\s*$/;
/** What is left of a certificate's boundary after joining, indenting or pasting has damaged it. */
const REMAINS_OF_BOUNDARY = /[-–—] ?(?:BEGIN|END) (?:TRUSTED |X509 )?CERT/;
const CERTIFICATE_LABELS = ['CERTIFICATE', 'TRUSTED CERTIFICATE', 'X509 CERTIFICATE'];
const COPY_AGAIN = 'copy it again from its source, or remove it';

/** Returns the first fault of a PEM file with certificates, or undefined if all of them load. */
export function certificatesFault(text: string): FileFault | undefined {
  const lines = text.split('\n');
  const blocks = blocksOf(lines);
  if ('error' in blocks) return blocks;

  const archive = blocks.find(({ label }) => label === 'PKCS7');
  if (archive !== undefined) {
    const hint = 'convert them with openssl pkcs7 -print_certs';
    return faultAt(archive.begin, 'contains certificates in the format PKCS #7', hint);
  }

  const certificates = blocks.filter(({ label }) => CERTIFICATE_LABELS.includes(label));
  if (certificates.length === 0) {
    const hint = 'it needs a line -----BEGIN CERTIFICATE-----, and must be saved as UTF-8';
    return { error: 'contains no PEM certificate', hint };
  }

  // OpenSSL reads each certificate together with the blocks that it skips before it.
  let start = 0;
  for (const { begin, end } of certificates) {
    if (!isCertificate(lines.slice(start, end + 1))) {
      const skipped = blocks.find((block) => block.begin >= start && block.begin < begin);
      return skipped !== undefined && isCertificate(lines.slice(begin, end + 1))
        ? faultAt(skipped.begin, 'contains an invalid PEM block', COPY_AGAIN)
        : faultAt(begin, 'contains an invalid certificate', COPY_AGAIN);
    }
    start = end + 1;
  }
  return undefined;
}

/** Pairs the BEGIN and END lines, or returns the first line that OpenSSL would misread. */
function blocksOf(lines: readonly string[]): readonly PemBlock[] | FileFault {
  const blocks: PemBlock[] = [];
  let open: Omit<PemBlock, 'end'> | undefined;
  for (const [index, line] of lines.entries()) {
    const fault = lineFault(line, index, blocks.at(-1));
    if (fault !== undefined) return fault;

    const [, boundary, label] = BOUNDARY.exec(line) ?? [];
    if (label === undefined) continue;

    if (open === undefined) {
      if (boundary === 'END') return faultAt(index, 'has no BEGIN line for the END', COPY_AGAIN);
      open = { label, begin: index };
    } else if (boundary === 'END' && label === open.label) {
      blocks.push({ ...open, end: index });
      open = undefined;
    } else {
      break;
    }
  }
  if (open === undefined) return blocks;
  return faultAt(open.begin, 'has no END line for the BEGIN', COPY_AGAIN);
}

/** Finds a line that is meant as a boundary, but that OpenSSL does not recognize. */
function lineFault(
  line: string,
  index: number,
  previous: PemBlock | undefined,
): FileFault | undefined {
  if (BOUNDARY.test(line)) {
    // OpenSSL skips a byte order mark only where it starts to search for the next block.
    const startsSearch = index === (previous === undefined ? 0 : previous.end + 1);
    if (startsSearch || !line.startsWith('\uFEFF')) return undefined;
    return faultAt(index, 'has a byte order mark', 'remove the invisible character before BEGIN');
  }

  if (line.trimStart().startsWith('#') || !REMAINS_OF_BOUNDARY.test(line)) return undefined;
  const hint =
    'put each -----BEGIN CERTIFICATE----- and -----END CERTIFICATE----- on a line of its own, ' +
    'without indentation';
  return faultAt(index, 'has a damaged BEGIN or END line', hint);
}

function isCertificate(lines: readonly string[]): boolean {
  try {
    new X509Certificate(lines.join('\n'));
    return true;
  } catch {
    return false;
  }
}

function faultAt(index: number, error: string, hint: string): FileFault {
  return { error: `${error} in line ${index + 1}`, hint };
}
