/** Removes what Docker and Kubernetes put around each line that a container writes. */
import { MAX_LINE } from './line-splitter.ts';

/** `web-1  | ` of Docker Compose, with or without colors, or `[pod/NAME/CONTAINER] ` of kubectl. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: colors begin with the escape character.
const SOURCE = /^(?:(?:\x1b\[[\d;]*m)?[\w.-]+ +\|(?:\x1b\[0m ?| \x1b\[0m| |$)|\[pod\/\S+\] )/;
/** The time that `--timestamps` adds, and with which a line on a Kubernetes node begins. */
const TIME = /^\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d) /;
/** What follows the time on a node (the CRI format). `P` means that the line continues. */
const STREAM_AND_TAG = /^(stdout|stderr) ([PF])(?: |$)/;
/** The fields that Docker's `json-file` driver writes. */
const DOCKER_FIELDS: ReadonlySet<string> = new Set(['log', 'stream', 'attrs', 'time']);
/** Docker splits longer lines into parts of this size. */
const DOCKER_PART_BYTES = 16 * 1024;

/** Unwraps the lines of one file, and joins the lines that a container runtime has split. */
export class ContainerLines {
  /** The parts of the unfinished line of each stream. */
  readonly #unfinished = new Map<string, string>();

  /**
   * Returns the possible readings of a line, each with one prefix less than the reading before it.
   * There are several because a log's own format can begin like a prefix, for example with a time.
   * Returns no reading if the line continues in a later line.
   */
  unwrap(line: string): string[] {
    const docker = parseDockerLine(line);
    if (docker !== undefined) {
      const { stream, log } = docker;
      const isPartial = !log.endsWith('\n') && Buffer.byteLength(log) >= DOCKER_PART_BYTES;
      const whole = this.#join(stream, log.replace(/\r?\n$/, ''), isPartial);
      return whole === undefined ? [] : [whole];
    }

    if (!hasPrefix(line)) return [line];

    const withoutSource = line.replace(SOURCE, '');
    const withoutTime = withoutSource.replace(TIME, '');
    const readings = withoutSource === line ? [line] : [line, withoutSource];
    if (withoutTime === withoutSource) return readings;

    const cri = STREAM_AND_TAG.exec(withoutTime);
    if (cri === null) return [...readings, withoutTime];

    const [matched, stream = '', tag] = cri;
    const part = withoutTime.slice(matched.length);
    const prefix = line.slice(0, line.length - part.length);
    const whole = this.#join(stream, part, tag === 'P');
    return whole === undefined ? [] : [prefix + whole, whole];
  }

  /** Adds a part to the line of a stream, and returns the line if it is complete. */
  #join(stream: string, part: string, isPartial: boolean): string | undefined {
    // One character above the maximum marks the line as too long.
    const joined = ((this.#unfinished.get(stream) ?? '') + part).slice(0, MAX_LINE + 1);
    this.#unfinished.set(stream, isPartial ? joined : '');
    return isPartial ? undefined : joined;
  }
}

function hasPrefix(line: string): boolean {
  // Most lines have none, and single characters rule that out faster than the expressions.
  const mayHaveSource = line.includes('|') || line[0] === '[';
  return (mayHaveSource && SOURCE.test(line)) || (line['YYYY'.length] === '-' && TIME.test(line));
}

/** Returns undefined if Docker's `json-file` driver has not written the line. */
function parseDockerLine(line: string): { stream: string; log: string } | undefined {
  if (!line.startsWith('{"log":"')) return undefined;

  let fields: Record<string, unknown>;
  try {
    fields = JSON.parse(line);
  } catch {
    return undefined;
  }
  const { stream, log } = fields;
  if (typeof log !== 'string' || (stream !== 'stdout' && stream !== 'stderr')) return undefined;
  return Object.keys(fields).every((name) => DOCKER_FIELDS.has(name)) ? { stream, log } : undefined;
}
