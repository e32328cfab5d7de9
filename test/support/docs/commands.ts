/** Finds the commands that the documentation shows. */
import { allPages } from './markdown.ts';

export interface ShownCommand {
  /** The page, the line and the whole command, for an error message. */
  readonly where: string;
  /** The arguments that the command passes to its program. */
  readonly words: readonly string[];
}

/** Returns the commands of all pages that start with one of `starts`, such as `npm start`. */
export function shownCommands(starts: readonly string[]): ShownCommand[] {
  return allPages().flatMap(({ path, blocks }) =>
    blocks
      .filter(({ info }) => info === 'sh' || info === 'console')
      .flatMap(({ info, text, line }) =>
        commandsIn(info, text).flatMap((command) => {
          const words = argumentsOf(command, starts);
          return words === undefined ? [] : [{ where: `${path}:${line}: ${command}`, words }];
        }),
      ),
  );
}

/** Returns an error message for each flag of a command that the program's help does not list. */
export function unknownFlags({ where, words }: ShownCommand, help: string): string[] {
  return words
    .filter((word) => /^--?[A-Za-z]/.test(word))
    .filter((flag) => !new RegExp(`(^|[\\s,])${flag}[\\s,]`, 'm').test(help))
    .map((flag) => `${where}: ${flag}`);
}

/**
 * The commands of a shell block, or those after a `$` prompt in a console block. Joins continuation
 * lines.
 */
export function commandsIn(info: string, text: string): string[] {
  const joined = text.replaceAll(/\\\n\s*/g, ' ').split('\n');
  const lines =
    info === 'console' ? joined.flatMap((line) => /^\$ (.*)$/.exec(line)?.[1] ?? []) : joined;
  return lines.flatMap((line) => line.split(/ && | \| |; /)).map((line) => line.trim());
}

/** Returns the arguments of a command, or `undefined` if it starts another program. */
function argumentsOf(command: string, starts: readonly string[]): string[] | undefined {
  const bare = command.replace(/^(?:[A-Z_]+=\S+ )+/, '');
  const start = starts.find((each) => bare === each || bare.startsWith(`${each} `));
  if (start === undefined) return undefined;
  const words = bare.slice(start.length).matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g);
  return [...words].map((m) => m[1] ?? m[2] ?? m[3] ?? '');
}
