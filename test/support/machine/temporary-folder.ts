import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const folders: string[] = [];

/**
 * Creates an empty folder with `name` in its path, and returns the path. The folder is removed when
 * this process exits, so a test needs no cleanup. Helpers that start servers remove their folders
 * earlier, because a long run can start thousands of servers.
 */
export function temporaryFolder(name: string): string {
  // The listener is added late, so that it runs after the listeners that kill child processes.
  if (folders.length === 0) process.on('exit', removeFolders);

  const folder = mkdtempSync(join(tmpdir(), `sluice-${name}-`));
  folders.push(folder);
  return folder;
}

function removeFolders(): void {
  // A killed child process can still write for a moment.
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
}
