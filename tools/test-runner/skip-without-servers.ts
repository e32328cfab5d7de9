/**
 * Skips the tests that need a server which is not installed.
 *
 * A test finds this out deep in a helper or in a hook, by a {@link MissingServerError}, and
 * `node:test` has no error that skips a test. So its functions are wrapped, but only on a machine
 * that lacks a server.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { TestContext } from 'node:test';
import type { TestKind } from '../../test/support/servers/servers.ts';
import {
  MissingServerError,
  mayBeMissing,
  missingServers,
  NOT_INSTALLED,
  serversFor,
} from '../../test/support/servers/servers.ts';

/** A file, or a `describe` block in it. */
interface Suite {
  readonly parent?: Suite;
  /** The error of a setup hook of this suite, for which all of its tests are skipped. */
  missing?: MissingServerError;
}

type Body = (t: TestContext) => unknown;

const file: Suite = {};
const declaringSuite = new AsyncLocalStorage<Suite>();
let interruptions = 0;

/** Whether a missing server has interrupted a test or hook, which may have left something open. */
export function wasInterrupted(): boolean {
  return interruptions > 0;
}

/** Must be called before the first `import` of `node:test`, which copies its exports. */
export function skipTestsWithoutServers(kind: TestKind): void {
  if (!missingServers(serversFor(kind)).some(mayBeMissing)) return;

  const nodeTest = process.getBuiltinModule('node:test');
  Object.assign(nodeTest, {
    describe: wrapBodies(nodeTest.describe, asSuite),
    it: wrapBodies(nodeTest.it, asTest),
    test: wrapBodies(nodeTest.test, asTest),
    before: wrapBodies(nodeTest.before, asSetup),
    beforeEach: wrapBodies(nodeTest.beforeEach, asSetup),
    after: wrapBodies(nodeTest.after, asCleanup),
    afterEach: wrapBodies(nodeTest.afterEach, asCleanup),
  });
}

/** Returns a function like `declare` that wraps the function among its arguments. */
function wrapBodies<Declare extends (...args: never[]) => unknown>(
  declare: Declare,
  wrap: (body: Body, suite: Suite) => Body,
): Declare {
  return new Proxy(declare, {
    apply(target, self, args) {
      const suite = declaringSuite.getStore() ?? file;
      const wrapped = args.map((arg) => (typeof arg === 'function' ? wrap(arg, suite) : arg));
      return Reflect.apply(target, self, wrapped);
    },
  });
}

function asSuite(body: Body, parent: Suite): Body {
  return (t) => declaringSuite.run({ parent }, body, t);
}

function asTest(body: Body, suite: Suite): Body {
  return async (t) => {
    const missing = missingIn(suite) ?? (await catchMissing(body, t));
    if (missing !== undefined) t.skip(missing.server + NOT_INSTALLED);
  };
}

function asSetup(body: Body, suite: Suite): Body {
  return async (t) => {
    const missing = missingIn(suite) ?? (await catchMissing(body, t));
    if (missing !== undefined) suite.missing = missing;
  };
}

function asCleanup(body: Body): Body {
  return async (t) => {
    try {
      await body(t);
    } catch (error) {
      // A hook cannot stop the servers that an interrupted test or hook has not started.
      if (!wasInterrupted()) throw error;
    }
  };
}

function missingIn(suite: Suite | undefined): MissingServerError | undefined {
  if (suite === undefined) return undefined;
  return suite.missing ?? missingIn(suite.parent);
}

/** Runs `body`, and returns its error about a server that may be missing. Throws other errors. */
async function catchMissing(body: Body, t: TestContext): Promise<MissingServerError | undefined> {
  try {
    await body(t);
    return undefined;
  } catch (error) {
    for (let cause = error; cause instanceof Error; cause = cause.cause) {
      if (cause instanceof MissingServerError && mayBeMissing(cause.server)) {
        interruptions++;
        return cause;
      }
    }
    throw error;
  }
}
