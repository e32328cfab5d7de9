/** What all commands share: parsing arguments, printing, and turning errors into exit codes. */
import { Command, CommanderError } from 'commander';
import { describeCrash, EXIT_CODE_OF_BUG, isBug, reasonOf, SluiceError } from '../base/errors.ts';
import { printable } from '../base/text/printable.ts';
import { didYouMean } from '../base/text/suggest.ts';

/** The exit code for a wrong flag or argument, as in most Unix tools. */
export const EXIT_CODE_OF_USAGE = 2;

/**
 * Creates a program without commands, whose errors are one line.
 * @param name what users type to start the program, for help and error messages
 */
export function createProgram(name: string): Command {
  return new Command(name)
    .helpOption('-h, --help', 'print help')
    .helpCommand(false)
    .showSuggestionAfterError(true)
    .configureOutput({ writeErr: (text) => process.stderr.write(formatError(text, name)) })
    .exitOverride();
}

/** commander puts its suggestion on a second line; our errors have one. */
function formatError(text: string, name: string): string {
  // Without a subcommand, commander prints the help as an error.
  if (!text.startsWith('error: ')) return text;

  const line = text.trim().replaceAll(/(?<!\s)\s*\n\s*/g, ' ');
  return `${line.replace(/^error: /, 'sluice: ')} (try ${name} --help)\n`;
}

/**
 * Runs the command that the arguments of this process name.
 * @param exit ends the process
 */
export async function runProgram(program: Command, exit: (code: number) => never): Promise<void> {
  // A closed pipe or a full disk must not stop an instance. Commands whose purpose is their output
  // call `print`, which reports write errors.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {});

  process.on('uncaughtException', (error) => crash(error, exit));
  await runArguments(program, process.argv.slice(2), exit);
}

/** Runs the command that `args` name, and turns its error into a message and an exit code. */
export async function runArguments(
  program: Command,
  args: readonly string[],
  exit: (code: number) => never,
): Promise<void> {
  try {
    const words = withHelpAsFlag(args);
    checkCommandName(program, words[0]);
    checkCommandIsFirst(program, words);
    await program.parseAsync(words, { from: 'user' });
  } catch (error) {
    if (error instanceof CommanderError) exit(error.exitCode === 0 ? 0 : EXIT_CODE_OF_USAGE);
    if (isBug(error)) crash(error, exit);
    process.stderr.write(`sluice: ${reasonOf(error)}\n`);
    exit(error instanceof SluiceError ? error.exitCode : EXIT_CODE_OF_BUG);
  }
}

function crash(error: unknown, exit: (code: number) => never): never {
  process.stderr.write(`sluice: internal error: ${describeCrash(error)}\n`);
  return exit(EXIT_CODE_OF_BUG);
}

/**
 * Turns `help block` into `block --help`. Unlike commander's own help command, this also works for
 * subcommands, and a mistyped command gets a suggestion.
 */
function withHelpAsFlag(words: readonly string[]): readonly string[] {
  if (words[0] !== 'help') return words;
  // A flag could take `--help` as its value, and the command would then run.
  const names = words.filter((word) => word !== 'help' && !word.startsWith('-'));
  return [...names, '--help'];
}

/**
 * commander would pass a mistyped command to the default one, and complain about the number of
 * arguments.
 * @throws SluiceError SLUICE_USAGE if the first word is neither a flag nor a command
 */
function checkCommandName(program: Command, word: string | undefined): void {
  const names = program.commands.map((command) => command.name());
  if (word === undefined || word.startsWith('-') || names.includes(word)) return;
  const hint = word.includes('://')
    ? 'to protect a service, use --upstream'
    : didYouMean(word, names);
  // Anything but a plain word may be an API key, or a URL with a password.
  const shown = /^[a-z]{1,12}$/.test(word) ? ` "${word}"` : '';
  throw usageError(`unknown command${shown} (${hint})`);
}

/**
 * After a flag, commander would take a command for an argument of the default command.
 * @throws SluiceError SLUICE_USAGE if the words start with a flag, and a command follows
 */
function checkCommandIsFirst(program: Command, words: readonly string[]): void {
  if (!words[0]?.startsWith('-')) return;

  const names = program.commands.map((command) => command.name());
  const mayBeValue = (index: number): boolean => /^-[^=]*$/.test(words[index - 1] ?? '');
  const name = words.find((word, index) => names.includes(word) && !mayBeValue(index));
  if (name === undefined) return;
  throw usageError(
    `a flag comes before the command (write the command first, as in: ${program.name()} ${name} …)`,
  );
}

/** Prints why a request has failed, without the control characters that a server may have sent. */
export function printError(error: unknown): void {
  process.stderr.write(`sluice: ${printable(reasonOf(error))}\n`);
}

/** Creates the error for a wrong flag or argument. */
export function usageError(message: string): SluiceError {
  return new SluiceError('SLUICE_USAGE', message);
}

/**
 * Writes to standard output. Resolves when the text is written, or the reader has closed the pipe
 * (`sluice schema | head`).
 * @throws SluiceError SLUICE_OUTPUT if it cannot be written, for example because the disk is full
 */
export async function print(text: string): Promise<void> {
  const error = await new Promise<Error | null | undefined>((resolve) => {
    process.stdout.write(text, resolve);
  });
  if (error instanceof Error && !('code' in error && error.code === 'EPIPE')) {
    throw new SluiceError('SLUICE_OUTPUT', `cannot write to standard output: ${reasonOf(error)}`, {
      cause: error,
    });
  }
}
