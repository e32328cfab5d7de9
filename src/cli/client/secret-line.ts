/** Reads a secret from standard input, so that it is in neither the arguments nor the history. */
import { createInterface } from 'node:readline';
import { usageError } from '../program.ts';

/**
 * Returns the first line of standard input, or an empty string if there is none. On a terminal, it
 * prints the prompt to standard error, and does not echo what the user types.
 * @throws SluiceError SLUICE_USAGE if other lines arrive together with the first line
 */
export async function readSecretLine(prompt: string): Promise<string> {
  const isTerminal = process.stdin.isTTY === true;
  // readline turns off the echo of the terminal, and has no output to which it could echo itself.
  const lines = createInterface({ input: process.stdin, terminal: isTerminal });
  // In that mode, the terminal sends no signal for Ctrl-C.
  lines.on('SIGINT', () => {
    lines.close();
    process.kill(process.pid, 'SIGINT');
  });
  if (isTerminal) process.stderr.write(prompt);

  // All lines of a chunk are emitted together, so the end of the input need not be awaited.
  const received: string[] = [];
  await new Promise<void>((resolve) => {
    lines.on('close', resolve);
    lines.on('line', (line) => {
      received.push(line);
      resolve();
    });
  });
  lines.close();
  if (isTerminal) process.stderr.write('\n');

  const [first = '', ...others] = received;
  if (others.every((line) => line.trim() === '')) return first;
  throw usageError('standard input has more than one line (give one key to each command)');
}
