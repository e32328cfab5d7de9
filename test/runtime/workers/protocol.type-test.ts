/** Mistakes in calls between processes. Nothing runs this file: `npm run types` checks it. */
import type { Handlers, Link } from '../../../src/runtime/workers/link.ts';
import type { SentCheck, WorkerApi } from '../../../src/runtime/workers/protocol.ts';
import type { SupervisorCalls } from '../../../src/runtime/workers/supervisor-calls.ts';

declare const worker: Link<WorkerApi>;
declare const supervisor: SupervisorCalls;
declare const check: SentCheck;
declare const withoutStop: Omit<Handlers<WorkerApi>, 'stop'>;

void (worker.call('stop') satisfies Promise<boolean>);
// @ts-expect-error The name is mistyped.
worker.notify('recordSynced');
// @ts-expect-error Only the supervisor has this function.
void worker.call('loaded');
// @ts-expect-error The argument has the wrong type.
worker.notify('ticketKeys', 48);
// @ts-expect-error The argument is missing.
void worker.call('apply');
// @ts-expect-error The result has another type.
void (worker.call('stop') satisfies Promise<string>);

void (supervisor.call('reset', ['local', check]) satisfies Promise<boolean>);
// @ts-expect-error The name is mistyped.
void supervisor.call('rest', ['local', check]);
// @ts-expect-error The arguments are in the wrong order.
void supervisor.call('reset', [check, 'local']);
// @ts-expect-error Two arguments are missing.
supervisor.notify('settle', 'local', check);
// @ts-expect-error The result has another type.
void (supervisor.call('peek', ['local', check]) satisfies Promise<boolean>);

({ ...withoutStop, stop: async () => true }) satisfies Handlers<WorkerApi>;
// @ts-expect-error A handler is missing.
withoutStop satisfies Handlers<WorkerApi>;
// @ts-expect-error The handler has the wrong result.
({ ...withoutStop, stop: async () => 'yes' }) satisfies Handlers<WorkerApi>;
