/** Tests that the JSON Schema for editors agrees with the validation of Sluice. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Ajv } from 'ajv';
import { parse } from 'yaml';
import { loadConfigFile } from '../../src/config/load-config.ts';
import { EnvMask } from '../../src/config/reading/env-references.ts';
import { configJsonSchema, printedSchema } from '../../src/config/schema/json-schema.ts';
import {
  FIXTURE_ENV,
  invalidFixtures,
  SMALL,
  validExamples,
} from '../support/inputs/config-fixtures.ts';

const schema = configJsonSchema();
const validate = new Ajv({ strict: true, strictTypes: false, allErrors: true }).compile({
  ...schema,
});

/** The file as an editor sees it: references are not resolved. */
function asWritten(text: string): unknown {
  const mask = new EnvMask(text);
  return JSON.parse(JSON.stringify(parse(mask.masked, { merge: true })), (_key, value: unknown) =>
    typeof value === 'string' ? mask.unmask(value) : value,
  );
}

test('the printed schema is a draft 7 JSON Schema with a name and a title', () => {
  assert.deepEqual(JSON.parse(printedSchema()), schema);
  assert.equal(schema['$schema'], 'http://json-schema.org/draft-07/schema#');
  assert.equal(schema['$id'], 'urn:sluice:config');
  assert.equal(schema['title'], 'Sluice configuration');
  assert.ok(!printedSchema().includes('x-sluice'));
});

interface Node {
  readonly type?: string;
  readonly description?: string;
  readonly properties?: Readonly<Record<string, Node>>;
  readonly additionalProperties?: Node | boolean;
  readonly items?: Node;
  readonly anyOf?: readonly Node[];
}

function* walk(node: Node, path: string): Generator<[string, Node]> {
  for (const [key, inner] of Object.entries((node.type === 'object' && node.properties) || {})) {
    yield [`${path}/${key}`, inner];
    yield* walk(inner, `${path}/${key}`);
  }
  const inner = [node.items, node.additionalProperties, ...(node.anyOf ?? [])];
  for (const next of inner) if (typeof next === 'object') yield* walk(next, path);
}

test('every key has a description, and every map lists its keys', () => {
  let seen = 0;
  for (const [path, node] of walk(schema as Node, '')) {
    seen++;
    assert.ok((node.description ?? '').length > 10, `${path} has no description`);
    if (node.properties !== undefined) assert.equal(node.additionalProperties, false, path);
  }
  assert.ok(seen > 50, `${seen} keys`);
});

for (const { file, text } of validExamples()) {
  test(`an editor with the schema accepts ${file}`, () => {
    assert.equal(validate(asWritten(text)), true, JSON.stringify(validate.errors));
  });
}

test('every default is valid in the schema', () => {
  const example = asWritten(SMALL) as Record<string, unknown>;
  const filled = structuredClone(example);
  new Ajv({ strict: false, useDefaults: true }).compile({ ...schema })(filled);
  assert.notDeepEqual(filled, example);
  assert.equal(validate(filled), true, JSON.stringify(validate.errors));
});

/** Errors that the schema alone shows in an editor. */
const STRUCTURAL = new Set([
  'unknown-key',
  'missing-key',
  'wrong-type',
  'wrong-word',
  'out-of-range',
  'empty-list',
  'duplicate-entry',
  'bad-name',
  'bad-rate',
  'bad-duration',
  'bad-size',
  'bad-address',
  'bad-cost',
  'bad-redis-url',
  'one-of',
  'bad-key-part',
]);
/** The errors among them that only Sluice finds. */
const READER_ONLY = new Set([
  'missing-key',
  'out-of-range--timer',
  'duplicate-entry--header',
  'duplicate-entry--cost',
  'duplicate-entry--otherwise',
  'bad-address--port',
  'bad-redis-url--no-password',
  'one-of--cost',
  'bad-key-part--body',
  'bad-key-part--plan',
  'bad-key-part--sticky',
]);

for (const { name, file, text } of invalidFixtures()) {
  if (
    !STRUCTURAL.has(name.replace(/--.*/, '')) ||
    READER_ONLY.has(name) ||
    name === 'wrong-type--environment'
  )
    continue;
  test(`an editor with the schema marks ${file}`, () => {
    assert.equal(validate(asWritten(text)), false);
    assert.ok('errors' in loadConfigFile(file, FIXTURE_ENV));
  });
}

test('a value may refer to a variable with a default', () => {
  const text = `workers: \${WORKERS:-2}\nheaders: \${HEADERS:-both}\nroutes: [{ respond: {} }]\n`;
  assert.ok(validate(asWritten(text)), JSON.stringify(validate.errors));
});
