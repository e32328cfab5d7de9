/** Reads the Redis users that the guides tell operators to create. */
import assert from 'node:assert/strict';
import { readPage } from './markdown.ts';

type ServerKind = 'single' | 'sentinel' | 'cluster';

const GUIDES = [
  'docs/guides/set-up-redis.md',
  'docs/guides/make-redis-highly-available.md',
  'docs/guides/use-redis-sentinel.md',
];

/**
 * Returns the `ACL SETUSER` command for this kind of server. A `user` line of a configuration file
 * is converted to that command. Throws unless the guides have exactly one such user.
 */
export function readAclRule(kind: ServerKind): string {
  const [rule, ...others] = GUIDES.flatMap((path) => readPage(path).blocks)
    .flatMap(({ text }) => text.trim().split('\n'))
    .map((line) => line.replace(/^user /, 'ACL SETUSER '))
    .filter((line) => line.startsWith('ACL SETUSER') && serverKindOf(line) === kind);

  assert.ok(rule !== undefined && others.length === 0, `expected one ACL rule for: ${kind}`);
  return rule;
}

function serverKindOf(rule: string): ServerKind {
  if (rule.includes('+sentinel|')) return 'sentinel';
  if (rule.includes('+cluster|')) return 'cluster';
  return 'single';
}
