/** The log of the process: the format of its lines, and what they must not contain. */
import { isatty } from 'node:tty';
import type { Logger } from 'pino';
import { pino, stdTimeFunctions } from 'pino';
import type { Clock } from '../base/clock.ts';
import { systemClock } from '../base/clock.ts';
import { codeOf, reasonOf, SluiceError } from '../base/errors.ts';
import { escapeControls } from '../base/text/printable.ts';
import { withoutCredentials } from '../base/text/without-credentials.ts';
import { LogWriter } from './log-writer.ts';
import { readableLine } from './readable-line.ts';

/** `json` is for programs, and `text` is for people. */
type LogFormat = 'json' | 'text';

/** Says which lines {@link createLogger} writes, and where to. */
export interface LoggerOptions {
  readonly level: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** A file descriptor or the path of a file. The default is standard output. */
  readonly destination?: number | string;
  /** The default is `json`. */
  readonly format?: LogFormat;
  readonly clock?: Clock;
}

/** The loggers of the process, and control over the buffer that they share. */
export interface LogSink {
  readonly logger: Logger;
  /** Writes a line of the access log, which ends with a newline, at any level but `silent`. */
  readonly writeAccess: ((line: string) => void) | undefined;
  /** Writes the buffer synchronously. Waits up to a second for a slow reader. */
  flush(): void;
  /** Flushes after the write that is in progress, which keeps the last lines in order. */
  drain(): Promise<void>;
  /** Flushes, and drops all further lines. */
  close(): void;
  /** Returns the number of lines that were lost to a slow or absent reader, or a full disk. */
  dropped(): number;
}

const STANDARD_OUTPUT = 1;

/**
 * Fields that are redacted at the top of a line and one level below, in case they are logged by
 * mistake.
 */
const SECRET_FIELDS = ['authorization', 'cookie', 'password', 'secret', 'token', 'headers', 'key'];

/**
 * Matches each URL with a host in a message, from the end of its `://` to the next space. The `@`
 * in `file:///app/node_modules/@scope` is not the end of a password.
 */
const URL_AFTER_SCHEME = /(?<=:\/\/)(?!\/)\S+/g;

/**
 * Returns `text` if standard output is a terminal, unless `SLUICE_LOG_FORMAT` is `json`. Workers
 * inherit both, so all processes of an instance agree.
 *
 * @throws SluiceError SLUICE_USAGE if the variable has another value
 */
export function formatOfStandardOutput(): LogFormat {
  const wanted = process.env['SLUICE_LOG_FORMAT'];
  if (wanted === 'json') return 'json';
  if (wanted) {
    const problem = `SLUICE_LOG_FORMAT: ${JSON.stringify(wanted)} is not a format`;
    throw new SluiceError('SLUICE_USAGE', `${problem} (use json, or unset it)`);
  }
  return isatty(STANDARD_OUTPUT) ? 'text' : 'json';
}

/**
 * Creates the loggers of the process. The buffer is also written when the process exits.
 *
 * @throws if the destination is a file that cannot be opened
 */
export function createLogger(options: LoggerOptions): LogSink {
  const writer = new LogWriter(
    options.destination ?? STANDARD_OUTPUT,
    options.clock ?? systemClock,
  );
  // Text is made from the JSON, so that both formats have the same redaction.
  const writeLine =
    options.format === 'text'
      ? (line: string) => writer.write(readableLine(line))
      : (line: string) => writer.write(line);
  // Pino keeps the control characters beyond ASCII. The access log escapes them itself.
  const writeEscaped = (line: string): void => writeLine(`${escapeControls(line.trimEnd())}\n`);
  const logger = pino(
    {
      base: null,
      timestamp: stdTimeFunctions.isoTime,
      formatters: { level: (label: string) => ({ level: label }) },
      level: options.level,
      redact: {
        paths: [...SECRET_FIELDS, ...SECRET_FIELDS.map((name) => `*.${name}`)],
        censor: '[redacted]',
      },
      serializers: { err: describeError, error: describeError },
    },
    { write: writeEscaped },
  );
  return {
    logger,
    writeAccess: options.level === 'silent' ? undefined : writeLine,
    flush: writer.flush,
    drain: () => writer.drain(),
    close: () => writer.close(),
    dropped: () => writer.dropped,
  };
}

/** Returns the name, code and reason of an error, without its stack and secrets in URLs. */
function describeError(error: unknown): object {
  const reason = reasonOf(error).replace(URL_AFTER_SCHEME, withoutCredentials);
  if (!(error instanceof Error)) return { reason };
  return { type: error.name, code: codeOf(error), reason };
}
