/**
 * The JSON Schema of the chart's values: the schema of Sluice's configuration under `config`, and
 * strict objects around it.
 */

import { isDeepStrictEqual } from 'node:util';
import { ADMIN_SCOPES } from '../../src/base/vocabulary/admin-scopes.ts';
import { RATE_HINT } from '../../src/base/vocabulary/rates.ts';
import { printedSchema } from '../../src/config/schema/json-schema.ts';
import { writtenSchema } from '../../src/config/values/value-types.ts';
import type { Threshold } from './thresholds.ts';
import { THRESHOLDS } from './thresholds.ts';

/** The part of JSON Schema that is used here. */
export type Schema = Readonly<Record<string, unknown>>;

const text: Schema = { type: 'string' };
const flag: Schema = { type: 'boolean' };
const seconds: Schema = { type: 'integer', minimum: 0 };
const count: Schema = { type: 'integer', minimum: 1 };
const amount: Schema = { type: 'number', minimum: 0 };
const port: Schema = { type: 'integer', minimum: 1, maximum: 65_535 };
const texts: Schema = { type: 'object', additionalProperties: { type: 'string' } };
/** Types of Kubernetes are passed on unchanged. The cluster validates them. */
const anyObject: Schema = { type: 'object' };
const objects: Schema = { type: 'array', items: { type: 'object' } };
const namedObjects: Schema = { type: 'array', items: { type: 'object', required: ['name'] } };
const orNull = (schema: Schema): Schema => ({ anyOf: [schema, { type: 'null' }] });
const word = (...words: readonly (string | null)[]): Schema => ({ enum: words });
const name: Schema = {
  type: 'string',
  pattern: '^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$',
  maxLength: 253,
};
const interval: Schema = { type: 'string', pattern: '^(\\d+(ms|s|m|h|d))*$' };

/** Sections are required, because Helm removes those that contain only comments. */
const strict = (
  properties: Readonly<Record<string, Schema>>,
  required = Object.keys(properties).filter(
    (key) => 'properties' in (properties[key] ?? {}) || key === 'config',
  ),
): Schema => ({
  type: 'object',
  properties,
  required,
  additionalProperties: false,
});

/** A path of an Ingress, in the format that `helm create` generates. */
const ingressPath = strict(
  {
    path: { type: 'string', pattern: '^/' },
    pathType: word('Prefix', 'Exact', 'ImplementationSpecific'),
  },
  ['path'],
);

const pullPolicy = word('Always', 'IfNotPresent', 'Never');
const CREDENTIALS = [
  'adminToken',
  'forwardAuthToken',
  'peerSecret',
  'secondPeerSecret',
  'redisUrl',
  'redisPassword',
  'sentinelPassword',
  'etcdPassword',
];
const each = (names: readonly string[], schema: Schema): Record<string, Schema> =>
  Object.fromEntries(names.map((key) => [key, schema]));

const VALUES = {
  enabled: flag,
  replicaCount: { type: ['integer', 'null'], minimum: 0 },
  image: strict({
    repository: { type: 'string', minLength: 1 },
    tag: text,
    digest: { type: 'string', pattern: '^(sha256:[0-9a-f]{64})?$' },
    pullPolicy,
  }),
  imagePullSecrets: objects,
  nameOverride: name,
  fullnameOverride: name,
  commonLabels: texts,
  secrets: strict({
    existingSecret: name,
    keys: strict(each(CREDENTIALS, text)),
    ...each(CREDENTIALS, text),
    adminTokens: {
      type: 'object',
      // Each name becomes part of a variable, in upper case and with underscores.
      propertyNames: { pattern: '^[a-z][-a-z0-9]*$' },
      additionalProperties: strict(
        { token: text, may: { type: 'array', minItems: 1, items: word(...ADMIN_SCOPES) } },
        ['may'],
      ),
    },
  }),
  tls: strict({ secretName: name }),
  ipFamily: word('IPv4', 'IPv6'),
  persistence: strict({
    enabled: { type: ['boolean', 'null'] },
    size: { type: 'string', pattern: '^\\d+(\\.\\d+)?([kMGTPE]i?)?$' },
    storageClass: name,
  }),
  service: strict({
    type: word('ClusterIP', 'NodePort', 'LoadBalancer'),
    port,
    nodePort: orNull(port),
    annotations: texts,
    ipFamilyPolicy: word('SingleStack', 'PreferDualStack', 'RequireDualStack', null),
    externalTrafficPolicy: word('Cluster', 'Local', null),
    loadBalancerClass: orNull(text),
    loadBalancerSourceRanges: { type: 'array', items: { type: 'string' } },
  }),
  ingress: strict({
    enabled: flag,
    className: text,
    annotations: texts,
    hosts: {
      type: 'array',
      items: strict(
        { host: { type: 'string', minLength: 1 }, paths: { type: 'array', items: ingressPath } },
        ['host'],
      ),
    },
    tls: objects,
  }),
  httpRoute: strict({
    enabled: flag,
    annotations: texts,
    parentRefs: objects,
    hostnames: { type: 'array', items: { type: 'string' } },
    timeouts: texts,
  }),
  podAnnotations: texts,
  podLabels: texts,
  podSecurityContext: anyObject,
  securityContext: anyObject,
  resources: strict({ requests: anyObject, limits: anyObject, claims: objects }),
  extraEnv: namedObjects,
  extraEnvFrom: objects,
  extraVolumes: namedObjects,
  extraVolumeMounts: { type: 'array', items: { type: 'object', required: ['name', 'mountPath'] } },
  extraContainers: namedObjects,
  extraInitContainers: namedObjects,
  extraObjects: { type: 'array', items: { type: ['object', 'string'] } },
  ...each(['startupProbe', 'readinessProbe', 'livenessProbe'], orNull(anyObject)),
  minReadySeconds: seconds,
  revisionHistoryLimit: { type: ['integer', 'null'], minimum: 0 },
  dnsPolicy: word('ClusterFirst', 'Default', 'None', null),
  dnsConfig: anyObject,
  nodeSelector: texts,
  tolerations: objects,
  affinity: anyObject,
  topologySpreadConstraints: orNull(objects),
  priorityClassName: text,
  preStopSeconds: seconds,
  test: strict({ path: text, host: text }),
  serviceAccount: strict({ create: flag, name, annotations: texts }),
  hooks: strict({ labels: texts, annotations: texts, resources: anyObject }),
  autoscaling: strict({
    enabled: flag,
    minReplicas: count,
    maxReplicas: count,
    targetCPU: {
      anyOf: [
        { type: 'string', pattern: '^\\d+m?$' },
        { type: 'integer', minimum: 1 },
      ],
    },
    behavior: anyObject,
  }),
  networkPolicy: strict({
    enabled: flag,
    from: objects,
    adminFrom: objects,
    forwardAuthFrom: objects,
    egress: strict({ enabled: flag, rules: objects }),
  }),
  metrics: strict({
    serviceMonitor: strict({
      enabled: flag,
      labels: texts,
      interval,
      relabelings: objects,
      metricRelabelings: objects,
    }),
    prometheusRule: strict({
      enabled: flag,
      labels: texts,
      runbookUrl: { type: 'string', pattern: '^(https?://[^#]+)?$' },
      thresholds: {
        type: 'object',
        properties: Object.fromEntries(
          Object.entries(THRESHOLDS).map(([alert, about]) => [alert, thresholdSchema(about)]),
        ),
        // The templates reject the names of other alerts.
        additionalProperties: amount,
      },
      additionalRuleLabels: { ...texts, propertyNames: { pattern: '^[a-zA-Z_][a-zA-Z0-9_]*$' } },
      disabled: { type: 'object', additionalProperties: flag },
    }),
    dashboards: strict({ enabled: flag, labels: texts, annotations: texts, namespace: name }),
  }),
  redis: strict({
    enabled: flag,
    image: { type: 'string', minLength: 1 },
  }),
  /** Helm adds it to the values of every subchart. */
  global: anyObject,
} as const satisfies Readonly<Record<string, Schema>>;

/** The schema of values.yaml. `descriptions` has the comments of the values, by path. */
export function valuesSchema(descriptions: ReadonlyMap<string, string>): Schema {
  const schema = strict({ config: configSchema(), ...VALUES });
  return {
    $schema: 'http://json-schema.org/draft-07/schema#',
    title: 'Values of the Sluice chart',
    ...describe(schema, '', descriptions),
  };
}

/**
 * The schema of Sluice's configuration, without required settings that the chart adds, such as
 * `peers.listen`. A configuration with nothing besides `redis` is the demo. The templates and
 * Sluice itself find the remaining errors.
 */
function configSchema(): Schema {
  const {
    $schema: _,
    $id: __,
    title: ___,
    ...schema
  } = JSON.parse(printedSchema(), (_key, value: unknown) =>
    typeof value === 'object' && value !== null
      ? demandQuotes(explainRate(value as Schema))
      : value,
  ) as Record<string, unknown>;
  const { redis, peers, etcd, tls, ...others } = schema['properties'] as Record<string, Schema>;
  const { oneOf: ____, ...redisWithoutUrl } = redis ?? {};
  const properties = {
    ...others,
    redis: anyObject,
    peers: { ...peers, required: [] },
    // The templates require `keyPrefix`, because their error can explain how to choose it.
    etcd: { ...etcd, required: ['endpoints'] },
    tls: { ...tls, required: [] },
  };
  return {
    type: 'object',
    properties: { redis: redisWithoutUrl },
    if: { propertyNames: { const: 'redis' } },
    else: { ...schema, properties },
  };
}

/**
 * A schema that fails with an explanation. JSON Schema has no custom messages, but Helm prints a
 * failed `const` as "value must be '…'".
 */
function mustBe(explanation: string): Schema {
  return { const: explanation };
}

/** Rejects a threshold that its alert cannot reach, which usually has the wrong unit. */
function thresholdSchema({ default: value, unit, below }: Threshold): Schema {
  if (below === undefined) return amount;
  return {
    ...amount,
    if: { exclusiveMaximum: below },
    else: mustBe(`a number below ${below} (unit: ${unit}; default: ${value})`),
  };
}

/**
 * Makes Helm explain an invalid rate with the hint of `sluice check`, instead of printing a raw
 * regular expression. Returns other schemas unchanged.
 */
function explainRate(schema: Schema): Schema {
  const { pattern, ...rest } = schema;
  const rateSchema = writtenSchema('rate', {}) as Schema;
  if (pattern !== rateSchema['pattern']) return schema;
  return { ...rest, if: { pattern }, else: mustBe(`a rate: ${RATE_HINT}`) };
}

/**
 * Makes Helm ask for quotes if it finds a number or a boolean in place of a string. Returns other
 * schemas unchanged, including strings with a format, such as durations, where quotes do not help.
 *
 * In its own files, Sluice accepts an integer as a key or a pattern, and compares it as written.
 * Helm has already lost that spelling: it rounds 1234567890123456789, and reads 00123 as 83.
 */
function demandQuotes(schema: Schema): Schema {
  const { anyOf, type, ...rest } = schema;
  const glob = writtenSchema('glob', {}) as { readonly anyOf: readonly Schema[] };
  const isGlob = isDeepStrictEqual(anyOf, glob.anyOf);
  const isPlainString = type === 'string' && !('pattern' in schema || 'if' in schema);
  if (!isGlob && !isPlainString) return schema;

  return {
    ...rest,
    if: { type: ['number', 'boolean'] },
    // biome-ignore lint/suspicious/noThenProperty: this is a keyword of JSON Schema
    then: mustBe('a string: put it in quotes, or use --set-string'),
    else: isGlob ? { type: 'string', minLength: 1 } : text,
  };
}

function describe(schema: Schema, path: string, descriptions: ReadonlyMap<string, string>): Schema {
  const description = descriptions.get(path);
  const own = description === undefined ? schema : { description, ...schema };
  // Sluice's schema has its own descriptions.
  if (path === 'config' || typeof schema['properties'] !== 'object') return own;
  const properties = Object.entries(schema['properties'] as Record<string, Schema>).map(
    ([key, inner]) => [key, describe(inner, path === '' ? key : `${path}.${key}`, descriptions)],
  );
  return { ...own, properties: Object.fromEntries(properties) };
}
