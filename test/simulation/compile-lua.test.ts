/** The Lua of the simulator gives the reply of a real Redis, or refuses the script. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Redis } from 'ioredis';
import { startRedis } from '../support/servers/redis.ts';
import { RedisData } from '../support/simulator/redis-data.ts';

const SUPPORTED = [
  "return { tonumber(ARGV[1]) > 3, ARGV[1] == 5, ARGV[1] + 1, -7 % 3, 1 .. 'a' }",
  'local n, step = 0, -1 for i = 3, 1, step do n = n + 1 end return n',
  'local n = 0 for i = 1, 3, 2 - 1 do i = i + 1 n = n + i end return n',
  'local n = 0 for i = 1, 20, ARGV[1] do n = n + i end return n',
  'local n = 0 local function f() n = 1 end local a = 1, f() return n',
  'local t, n = { 1, 2 }, 0 for _ in pairs(t) do t[2] = nil n = n + 1 end return n',
  'local t = { 1, 2 } t[2] = nil return math.max(unpack(t))',
  'local t = { 1 } t[3] = 3 return t',
  'return { unpack({ 1, 2 }), }',
  'return { a = 1 }',
  "return { table.concat({ 'a', 1, '' }), table.concat({}) }",
  "return string.match('t:-1', ':(-?%d+)')",
  "return { string.match('a_b', '%w+'), string.match('-12%', '^(%-?(%d+))%%$') }",
  "return { string.find('abab', 'ab', 2, true) }",
  "return { string.format('%d %s', '05', 6), string.sub('abc', 1, 0), string.byte('ab', 2) }",
  "return { type(tonumber('0b1')), type(tonumber('')), tonumber('1e3'), tonumber('ff', 16) }",
  "return { struct.unpack('>BI2', struct.pack('>BI2', 257, 300)) }",
  "return { redis.call('SET', 'k', 1, 'PX', 900000), redis.call('GET', 'k') }",
];

/** Scripts that fail in Redis, each with the message of the simulator. */
const INVALID: readonly (readonly [string, RegExp])[] = [
  ['return ARGV[1] > 3', /compare a string/],
  ['return 3 <= tonumber(ARGV[2])', /compare a nil/],
  ["return redis.call('GET', 'missing') < 1", /compare a boolean/],
  ["return redis.call('GET', 'missing').err", /index a boolean/],
  ['local n = 1 return n[1]', /index a number/],
  ["for _ in ipairs('ab') do end", /index a string/],
  ['for _ in ARGV do end', /unsupported Lua near "ARGV"/],
  ["return redis.call('SET', 'k', nil)", /must be strings/],
  ["return { err = 'ERR mine' }", /ERR mine/],
  ['return math.max(unpack({}))', /arithmetic on a nil/],
  ['local t = {} for i = 1, 8000 do t[i] = i end return unpack(t)', /too many results/],
  ['return length(ARGV)', /unsupported Lua/],
  ['return 1 return 2', /unsupported Lua near "return"/],
];

/** Scripts that work in Redis, but are outside the subset. */
const REFUSED = [
  ...['%a+', 'a-b', 'a|b', 'a{2}', '[%w]', '()a', 'a+?', '(a)+', 'a^', '.'].map(
    (pattern) => `return string.match('ab12', '${pattern}')`,
  ),
  "return 'a' < 'B'",
  'return unpack({ 1, 2, 3 }, 2)',
  "return string.match('12', '%d', 2)",
  "return string.byte('ab', -1)",
  "return string.byte('ab', 1, 2)",
  "return string.format('%.0f', 1)",
  "return 1 / 3 .. ''",
  "return tonumber('inf') > 1",
  "return tonumber('fg', 16)",
  'return #{ 1, nil, 3 }',
  'local a = 1 return { a, b = 2 }',
  'local i, t = 1, {} i, t[i] = 2, 3 return t',
  "return redis.pcall('SET', 'k', 1, 'PX', 1000, 'NX')",
  "return redis.pcall('ZRANGE', 'z', 0, 1, 'REV')",
];

function simulate(source: string): unknown {
  return new RedisData(() => 0).run({ name: 'case', sha: source, source }, [], ['5']);
}

it('runs Lua like Redis, or refuses it', async (t) => {
  await using server = await startRedis();
  const redis = new Redis(server.url);
  try {
    for (const source of SUPPORTED) {
      await t.test(`runs: ${source}`, async () => {
        assert.deepEqual(simulate(source), await redis.eval(source, 0, '5'));
      });
    }
    for (const [source, message] of INVALID) {
      await t.test(`fails: ${source}`, async () => {
        await assert.rejects(redis.eval(source, 0, '5'), { name: 'ReplyError' });
        assert.throws(() => simulate(source), message);
      });
    }
    for (const source of REFUSED) {
      await t.test(`refuses: ${source}`, async () => {
        await redis.eval(source, 0, '5');
        assert.throws(() => simulate(source), /unsupported Lua|not support|compare only numbers/);
      });
    }
  } finally {
    redis.disconnect();
  }
});
