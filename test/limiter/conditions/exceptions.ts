/** Counts exceptions, which are expensive even if they are caught. */
import { Session } from 'node:inspector';

/** Counts all exceptions during a task, including those that Node.js catches internally. */
export async function exceptionsDuring(task: () => Promise<unknown>): Promise<number> {
  const session = new Session();
  let count = 0;
  session.connect();
  session.on('Debugger.paused', () => count++);
  session.post('Debugger.enable');
  session.post('Debugger.setPauseOnExceptions', { state: 'all' });
  await task().finally(() => session.disconnect());
  return count;
}
