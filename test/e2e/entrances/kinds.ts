/** The table of `same-strings.test.ts`: each kind of value, with its entrances and its strings. */
import type { EntryResult } from '../../../src/accounts/import/import-entries.ts';
import { formatRate } from '../../../src/base/vocabulary/rates.ts';
import { blockReader, targetOf } from '../../../src/cli/block/block-target.ts';
import { listenerAt } from '../../../src/cli/client/admin-listener.ts';
import { ratesIn } from '../../../src/cli/quota/quota.ts';
import type { Config } from '../../../src/config/config.ts';
import { formatPart } from '../../../src/config/keys/key-sources.ts';
import { blockId, clientId, exactUserAgent } from '../../../src/customers/client-id.ts';
import { readUnits } from '../../../src/extensions/usage/adjustment-units.ts';
import type { LimitOptions } from '../../../src/library/types/index.d.ts';
import { KeyReader } from '../../../src/request/keys/key.ts';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import { SHOP } from '../../support/instances/shop.ts';
import type { Entrance, Instance } from './entrances.ts';
import {
  fileEntrances,
  gatewayEntrances,
  inAdminApi,
  inCommand,
  inFlags,
  inGateway,
  inLibrary,
  limitOf,
  save,
  saveConfig,
  unquoted,
  withLimit,
} from './entrances.ts';

/** A kind of value. */
interface Kind {
  readonly entrances: Readonly<Record<string, Entrance>>;
  readonly good: readonly (readonly [text: string, meaning: string])[];
  readonly bad: readonly (readonly [text: string, refusal: RegExp])[];
}

/** No refusal may quote this part of a string. */
export const SECRET = 'sk-leaked';

const BUCKET = { algorithm: 'token-bucket' };
const BUDGET = { cost: 'llm-price', rate: '$5/1d' };

/** The instance behind the admin API has a limit for each kind of override. */
export const INSTANCE_SETTINGS = {
  ...SHOP,
  routes: [{ respond: {}, limits: ['api', 'bucket', 'budget'] }],
  limits: {
    ...SHOP.limits,
    bucket: { key: 'ip', rate: '100/1m', ...BUCKET },
    budget: { key: 'ip', ...BUDGET },
  },
};

const API_KEY = `header:x-api-key=${SECRET}`;
const IN_QUOTES = ['""', '„“', '‚‘', '»«', '``'].map(([open, close]) => open + SECRET + close);
const idOfApiKey = (text: string): string => `credential=${hashText(text)}`;

/** Returns the key or ID of the only record in a list of the admin API, and removes the record. */
async function takeRecord(list: string, { admin }: Instance): Promise<string> {
  const page = (await admin('GET', list)).json() as Record<string, Record<string, string>[]>;
  const [record] = page['clients'] ?? page['overrides'] ?? [];
  const id = record?.['client'] ?? record?.['key'] ?? '';
  await admin('DELETE', `${list}/${encodeURIComponent(id)}`);
  return id;
}

/** The entrance that names a record in the path of a PUT. */
function recordEntrance(list: string, body: object = {}): Entrance {
  return async (text, instance) => {
    const reply = await instance.admin('PUT', `${list}/${encodeURIComponent(text)}`, body);
    return inAdminApi(reply, () => takeRecord(list, instance));
  };
}

/** Adds the name of a setting to the names of its entrances. */
function of(setting: string, entrances: Record<string, Entrance>): Record<string, Entrance> {
  const entries = Object.entries(entrances);
  return Object.fromEntries(entries.map(([name, enter]) => [`${name} (${setting})`, enter]));
}

const JWT = { jwks: 'https://id.example.com/keys', issuer: 'issuer', audience: 'api' };

/** Lists show the spaces of a pattern, whose ID has escapes. */
const withSpaces = (id: string): string => (id.includes('*') ? id.replaceAll('%20', ' ') : id);

const BLOCK_ENTRANCES: Record<string, Entrance> = {
  ...fileEntrances(
    (text) => ({ jwt: JWT, customers: 'header:x-api-key', block: [text] }),
    ({ block }) => withSpaces(block.map(blockId).join()),
  ),
  'the admin API': recordEntrance('/v1/blocked'),
  'sluice block': (text, { app }) => {
    const listener = listenerAt({ host: '127.0.0.1', port: app.adminPort });
    const readBlocks = blockReader(listener);
    return inCommand(async () => {
      const { id } = await targetOf(text, 'PUT', listener, readBlocks);
      return withSpaces(id);
    });
  },
};

const CLIENTS: Kind = {
  entrances: {
    ...BLOCK_ENTRANCES,
    ...of(
      'exempt',
      fileEntrances(
        (text) => ({ jwt: JWT, exempt: [text] }),
        ({ exempt }) => exempt.map(clientId).join(),
      ),
    ),
    'the admin API (exempt)': recordEntrance('/v1/exempt'),
    'the admin API (customers)': recordEntrance('/v1/customers'),
    'an import': async (text, instance) => {
      const reply = await instance.admin('PUT', '/v1/customers', { customers: { [text]: {} } });
      return inAdminApi(reply, () => takeRecord('/v1/customers', instance));
    },
  },
  good: [
    [API_KEY, idOfApiKey(SECRET)],
    [`${API_KEY}\n`, idOfApiKey(SECRET)],
    [`${API_KEY}\r\n`, idOfApiKey(SECRET)],
    [`${API_KEY}%20`, idOfApiKey(`${SECRET}%20`)],
    [`header:authorization=Bearer ${SECRET}`, idOfApiKey(SECRET)],
    [`header:x-api-key=${hashText('"a"')}`, idOfApiKey('"a"')],
    ['header:x-api-key=c2VjcmV0==', idOfApiKey('c2VjcmV0%3D%3D')],
    [`header:x-api-key='${SECRET}"`, idOfApiKey(`'${SECRET}"`)],
    ['ip=203.0.113.7\n', 'ip=203.0.113.7'],
    ['jwt:sub=Acme :: EU, Inc', 'jwt:sub=Acme%20::%20EU%2C%20Inc'],
    ['jwt:sub=Office%2010.0.0.1', 'jwt:sub=Office%2010.0.0.1'],
    ['jwt:sub=office,10.0.0.1', 'jwt:sub=office%2C10.0.0.1'],
    ['header:if-match="a"', `header:if-match=${hashText('"a"')}`],
    ['header:user-agent=Shop|2.1|iOS', `header:user-agent=${hashText('Shop|2.1|iOS')}`],
    ['header:user-agent=Edge 120.0.0.0', `header:user-agent=${hashText('Edge%20120.0.0.0')}`],
  ],
  bad: [
    [`header:x-api-key= ${SECRET}`, /white space.*%20/],
    [`header:x-api-key = ${SECRET}`, /white space/],
    [`${API_KEY}\u200b`, /invisible/],
    [`${API_KEY}\n${SECRET}`, /line break/],
    [`${API_KEY} header:x-api-key=other`, /several clients/],
    [`${API_KEY} - jwt:sub=42`, /several clients/],
    [`${API_KEY},jwt:sub=42`, /several clients/],
    [`${API_KEY} 203.0.113.0/24`, /several clients/],
    [`${API_KEY}, other-key`, /several clients/],
    ...IN_QUOTES.map((key) => [`header:x-api-key=${key}`, /quotes.*hash/] as const),
    [`header:authorization=Bearer '${SECRET}'`, /quotes/],
    ['header:x-api-key=$(LEAKED_KEY)', /placeholder/],
    ['header:authorization=Bearer $LEAKED_KEY', /placeholder/],
    [`query:key:${SECRET}==`, /does not identify a client|source=value/],
  ],
};

/** What is pasted together with a key. A customer may have such a key, so it is not checked. */
const PASTED_KEYS: Kind['bad'] = [
  [`${SECRET},other`, /several keys.*%2C/],
  [`${SECRET};other`, /several keys.*hash/],
  [`${SECRET} other`, /several keys.*%20/],
  [`Bearer ${SECRET},other`, /several keys/],
  [`${SECRET};`, /punctuation.*hash/],
  [`=${SECRET}`, /punctuation.*%3D/],
  [`X-API-Key: ${SECRET}`, /name of a header/],
  [`${SECRET}-1…`, /shortened/],
  [`${SECRET}...wxyz`, /shortened/],
];

const BLOCKS: Kind = {
  entrances: BLOCK_ENTRANCES,
  good: [
    ['header:x-api-key=%3Da%2Cb%20c', idOfApiKey('%3Da%2Cb%20c')],
    [`header:x-api-key=${hashText('a;')}`, idOfApiKey('a;')],
    ['header:x-api-key=id:secret', idOfApiKey('id:secret')],
    ['header:x-api-key=undefined', idOfApiKey('undefined')],
    [`header:authorization=Custom ${SECRET}`, idOfApiKey(SECRET)],
    [`header:authorization=Token token="${SECRET}", nonce="1"`, idOfApiKey(SECRET)],
    [`header:http_x_api_key=${hashText('a')}`, `header:http_x_api_key=${hashText('a')}`],
    ...['node', 'GPTBot', 'Twitterbot/1.0'].map(
      (name) => [exactUserAgent(name), `header:user-agent=${hashText(name)}`] as const,
    ),
  ],
  bad: [
    ...PASTED_KEYS.map(([key, refusal]) => [`header:x-api-key=${key}`, refusal] as const),
    [`header:authorization=Bearer ${SECRET} other`, /several keys/],
    [`header:HTTP_X_API_KEY=${SECRET}`, /header:x-api-key/],
    ['header:user-agent=GPTBot', /\*GPTBot\*.*hash/],
    ['header:user-agent=Bytespider', /whole user agent/],
  ],
};

/** Keys that a script or a spreadsheet has written in place of the real key. */
const MISSING_KEYS: Kind['bad'] = [
  ['$KEY', /placeholder/],
  // biome-ignore lint/suspicious/noTemplateCurlyInString: a shell has not replaced this
  ['${KEY}', /placeholder/],
  ['undefined', /missing value/],
  ['Bearer null', /missing value/],
  ['#NV', /missing value/],
  ...IN_QUOTES.map((key) => [key, /quotes/] as const),
];

const NEW_KEYS: Kind = {
  entrances: {
    'a registration': async (key, instance) => {
      const reply = await instance.admin('POST', '/v1/customers', { key });
      return inAdminApi(reply, async () => key);
    },
    'a rotation': async (key, { admin }) => {
      await admin('PUT', '/v1/customers/old', {});
      const reply = await admin('POST', '/v1/customers/old/rotate', { key, grace: '0s' });
      await admin('DELETE', '/v1/customers/old');
      return inAdminApi(reply, async () => key);
    },
    'a CSV import': async (key, { admin }) => {
      const reply = await admin('POST', '/v1/customers/import', {
        customers: [{ key }],
        dryRun: true,
      });
      const [result] = (reply.json() as { customers: EntryResult[] }).customers;
      return result?.error === undefined ? { meaning: key } : { refusal: result.error };
    },
  },
  // A key can be registered only once, so `test/accounts/customers/new-keys.test.ts` has the good ones.
  good: [],
  bad: [
    ...MISSING_KEYS,
    [API_KEY, /is an ID/],
    [hashText('abc'), /a hash/],
    [`Bearer ${hashText('abc')}`, /a hash/],
    ['jwt:sub=42', /is an ID/],
    [`X-API-Key:${SECRET}`, /its source/],
  ],
};

const NAMES_OF_CUSTOMERS: Kind = {
  entrances: { 'the admin API': recordEntrance('/v1/customers') },
  good: [
    [`header:x-api-key=${hashText('$KEY')}`, idOfApiKey('$KEY')],
    ['jwt:sub=nan', 'jwt:sub=nan'],
    ['#a1,b;', idOfApiKey('#a1%2Cb;')],
  ],
  bad: MISSING_KEYS,
};

const formatMatch = (config: Config): string => String(limitOf(config).match[0]?.[0]?.patterns);

const USER_AGENT_PATTERNS: Kind = {
  entrances: {
    ...Object.fromEntries(
      Object.entries(BLOCK_ENTRANCES).map(([name, enter]): [string, Entrance] => [
        name,
        (text, instance) => enter(`header:user-agent=${text}`, instance),
      ]),
    ),
    ...of(
      'match',
      fileEntrances(
        (text) => withLimit({ match: { 'header:user-agent': text } }),
        (config) => `header:user-agent=${formatMatch(config)}`,
      ),
    ),
  },
  good: [
    '*GPTBot*',
    '*Foo - Bar*',
    '*Bot, like*',
    'Bot/1.*',
    'com.example.*',
    '*a%7Cb*',
    '*Bot 1.2.3.4*',
  ].map((pattern) => [pattern, `header:user-agent=${pattern}`]),
  bad: [
    [' *GPTBot*', /white space/],
    ['*GPTBot*, *ClaudeBot*', /several patterns/],
    ['*GPTBot* header:user-agent=*ClaudeBot*', /several clients/],
    ['*GPTBot* 203.0.113.7', /several clients/],
    ['.*GPTBot.*', /regular expression/],
    ['python-requests.*', /regular expression/],
    ['GPTBot|ClaudeBot', /regular expression/],
    ['(GPTBot|Sogou web spider)', /regular expression/],
    ['^curl', /regular expression/],
    ['*(GPTBot|ClaudeBot)*', /regular expression.*%7C/],
    ['"*GPTBot*"', /quotes/],
  ],
};

function idOfOverride(config: Config): string {
  const limit = limitOf(config);
  const reader = KeyReader.ofLimit(limit);
  return limit.overrides.map(({ key }) => reader.idOf(reader.normalizeKeyOrId(key))).join();
}

const withOverride = (key: string): LimitOptions => ({
  key: 'header:x-api-key|ip',
  rate: '100/1m',
  overrides: [{ key, unlimited: true }],
});

const OVERRIDE_KEYS: Kind = {
  entrances: {
    ...fileEntrances((text) => withLimit(withOverride(text)), idOfOverride),
    'the library': (text) => inLibrary(withOverride(text), idOfOverride),
    'the admin API': recordEntrance('/v1/limits/api/overrides', { unlimited: true }),
  },
  good: [
    [SECRET, hashText(SECRET)],
    [`${SECRET}\n`, hashText(SECRET)],
    [API_KEY, hashText(SECRET)],
    [idOfApiKey(SECRET), hashText(SECRET)],
    ['two%20words', hashText('two%20words')],
    ['jwt:sub%3D42', hashText('jwt:sub%3D42')],
    ['ip=192.0.2.7', 'ip=192.0.2.7'],
  ],
  bad: [
    [`${SECRET} `, /white space/],
    [`header:x-api-key= ${SECRET}`, /white space/],
    [`${SECRET} ip=192.0.2.7`, /several clients/],
    ...IN_QUOTES.map((key) => [`header:x-api-key=${key}`, /quotes/] as const),
    ...PASTED_KEYS,
    [`jwt:sub=${SECRET}`, /names another source.*%3D/],
    ['192.0.2.7', /prefix ip=/],
  ],
};

const formatKey = (config: Config): string => limitOf(config).key.map(formatPart).join(' and ');

const KEYS: Kind = {
  entrances: {
    ...fileEntrances((key) => withLimit({ key }), formatKey),
    'the library': (key) => inLibrary({ key, rate: '100/1m' }, formatKey),
    'the flags': (key) => inFlags({ key }, formatKey),
  },
  good: [
    ['ip\n', 'ip'],
    ['body:username, ip', 'body:username and ip'],
    ['query:api_key,ip', 'query:api_key and ip'],
    ['header:X-Api-Key | ip, method', 'header:x-api-key|ip and method'],
    ['body:first name', 'body:first name'],
    ['body:payment%20method', 'body:payment method'],
    ['query:a%2Cb', 'query:a,b'],
    ['body:client%2Fip', 'body:client/ip'],
    ['query:geo%3Acountry', 'query:geo:country'],
    ['body:dc:title', 'body:dc:title'],
  ],
  bad: [
    ['body:username, password', /"password" is not a valid key part/],
    ['body:username ip', /several parts.*%20/],
    ['header:x-api-key+ip', /several parts/],
    ['query:a & query:b', /several parts/],
    ['ip body:username', /several parts.*comma/],
    ['ip/body:username', /several parts.*comma/],
    ['body:username/ip', /several parts.*%2F/],
    ['body:username:ip', /several parts.*%3A/],
    ['ip,', /empty/],
  ],
};

const formatCustomers = ({ customers = [] }: Config): string => formatPart(customers);

const KEY_PARTS: Kind = {
  entrances: fileEntrances((customers) => ({ customers }), formatCustomers),
  good: [['query:api_key | header:x-api-key', 'query:api_key|header:x-api-key']],
  bad: [['query:api_key, header:x-api-key', /several parts.*\|/]],
};

const formatField = (config: Config): string =>
  formatPart(limitOf(config).match[0]?.[0]?.part ?? []);

const CONDITION_FIELDS: Kind = {
  entrances: {
    'the file': (field) =>
      inGateway(saveConfig(withLimit({ match: { [field]: '*' } })), {}, formatField),
    'the library': (field) => inLibrary({ rate: '100/1m', match: { [field]: '*' } }, formatField),
  },
  good: [
    ['body:first name', 'body:first name'],
    ['query:a%2Cb', 'query:a,b'],
  ],
  bad: [
    [`query:${SECRET}, query:b`, /several fields.*%2C/],
    ['body:username ip', /several fields.*%20/],
  ],
};

const formatProxies = ({ trustedProxies }: Config): string => trustedProxies.join();

/** The entrance of a file of addresses. A valid file means what it contains. */
function addressFileEntrance(settingsWith: (entry: object) => object): Entrance {
  return (text) => {
    const settings = settingsWith({ file: save('addresses.txt', text) });
    return inGateway(saveConfig(settings), {}, () => text.trim());
  };
}

const TRUSTED_NETWORKS: Kind = {
  entrances: {
    ...fileEntrances((text) => ({ trustedProxies: [text] }), formatProxies),
    'the library': (text) => inLibrary({ rate: '100/1m', trustedProxies: [text] }, formatProxies),
    'the flags': (text) => inFlags({ trustedProxies: text }, formatProxies),
    'a file in trustedProxies': addressFileEntrance((entry) => ({ trustedProxies: [entry] })),
    'a file in exempt': addressFileEntrance((entry) => ({ exempt: [entry] })),
    'a file in except': addressFileEntrance((entry) => withLimit({ except: { ip: entry } })),
  },
  good: [
    ['8.0.0.0/8', '8.0.0.0/8'],
    ['8.1.2.3/32\r\n', '8.1.2.3/32'],
    ['2a06:98c0::/29', '2a06:98c0::/29'],
  ],
  bad: [
    ['8.1.2.3/8', /host bits set/],
    ['2a06:98c0::1/29', /host bits set/],
    ['8.1.2', /not an/],
    ['8.1.2.3;8.1.2.4', /not an|several/],
  ],
};

/** Published lists have networks with host bits, and their users cannot correct them. */
const LISTED_NETWORKS: Kind = {
  entrances: {
    'a file in block': addressFileEntrance((entry) => ({ block: [entry] })),
    'a file in match': addressFileEntrance((entry) => withLimit({ match: { ip: entry } })),
  },
  good: ['8.1.2.3/8', '8.1.2.0/24 ; SBL1'].map((line) => [line, line]),
  bad: [['8.1.2.3;8.1.2.4', /several addresses/]],
};

/** The entrance that sets one field of an override. `toJson` gives the JSON of its value. */
function overrideEntrance(
  limit: string,
  field: string,
  toJson: (text: string) => string,
): Entrance {
  return async (text, { app, admin }) => {
    const path = `/v1/limits/${limit}/overrides/192.0.2.7`;
    const headers = { 'content-type': 'application/json' };
    const body = `{ "${field}": ${toJson(text)} }`;
    const reply = await request({ port: app.adminPort, method: 'PUT', path, headers, body });
    return inAdminApi(reply, async () => {
      const removed = (await admin('DELETE', path)).json() as Record<string, unknown>;
      return String(removed[field]);
    });
  };
}

const formatRates = (config: Config): string => limitOf(config).rates.map(formatRate).join();

/** Returns the entrances of a rate in a limit with these settings, and in its overrides. */
function rateEntrances(limit: string, settings: object): Record<string, Entrance> {
  return {
    ...fileEntrances((rate) => withLimit({ ...settings, rate }), formatRates),
    'the library': (rate) => inLibrary({ ...settings, rate } as LimitOptions, formatRates),
    'the admin API': overrideEntrance(limit, 'rate', JSON.stringify),
    'sluice quota': (text) => inCommand(() => ratesIn(text).join()),
  };
}

const RATES: Kind = {
  entrances: {
    ...rateEntrances('bucket', BUCKET),
    'the flags': (limit) => inFlags({ limit }, formatRates),
  },
  good: [['1000/1h', '1000/1h']],
  bad: [
    ['1.000/1h', /ambiguous.*1000\/1h/],
    ['1,000/1h', /rate/],
    ['1000', /rate/],
  ],
};

const BUDGETS: Kind = {
  entrances: rateEntrances('budget', BUDGET),
  good: ['$1500/1d', '$1.50/1d', '$0.003/1d', '$1.1250/1d'].map((rate) => [rate, rate]),
  bad: [
    ['$1.500/1mo', /ambiguous.*\$1500\/1mo or \$1\.50\/1mo/],
    ['$1,500/1mo', /rate/],
  ],
};

const COUNTS: Kind = {
  entrances: {
    ...fileEntrances(
      (text) => withLimit({ ...BUCKET, burst: unquoted(text) }),
      (config) => String(limitOf(config).burst),
    ),
    'the admin API': overrideEntrance('bucket', 'burst', String),
    'sluice usage adjust': (text) => {
      const reading = readUnits(text, '--units');
      if ('error' in reading) return { refusal: reading.error.message };
      return { meaning: String(reading.value.units) };
    },
  },
  good: [
    ['1000', '1000'],
    ['10.0', '10'],
  ],
  bad: [
    ['1.000', /ambiguous/],
    ['1.5', /whole number|integer|invalid/],
  ],
};

const PATH_PATTERNS: Kind = {
  entrances: {
    ...of(
      'route',
      gatewayEntrances(
        (path) => ({ routes: [{ match: { path }, respond: {}, limits: ['per-client'] }] }),
        ({ routes }) => String(routes[0]?.match.pathPatterns),
      ),
    ),
    ...of(
      'match',
      fileEntrances((path) => withLimit({ match: { path } }), formatMatch),
    ),
    'the library (match)': (path) => inLibrary({ rate: '100/1m', match: { path } }, formatMatch),
    ...of(
      'override',
      fileEntrances(
        (key) => withLimit({ key: 'path', overrides: [{ key, deny: true }] }),
        (config) => String(limitOf(config).overrides[0]?.key),
      ),
    ),
  },
  good: ['/admin/*', '/v1/models/x:generate', '/users/%3Aid'].map((path) => [path, path]),
  bad: [
    ['/admin/.*', /\/admin\/\*/],
    ['/users/:id', /unsupported|no special meaning/],
    ['/admin/*, /internal/*', /several paths/],
    ['admin', /must start with|never has this form/],
    ['/admin ', /white space|percent|%20/],
    ['/admin/*;', /unsupported|semicolon/],
  ],
};

/** Returns the entrances of the pattern for one field of a condition. */
function conditionEntrances(field: string): Record<string, Entrance> {
  const formatExcept = (config: Config): string => String(limitOf(config).except[0]?.[0]?.patterns);
  const inMatch = fileEntrances((text) => withLimit({ match: { [field]: text } }), formatMatch);
  return {
    ...of('match', inMatch),
    'the library (except)': (text) =>
      inLibrary({ rate: '100/1m', except: { [field]: text } }, formatExcept),
  };
}

/** Returns the entrances of a field that both routes and conditions can match. */
function routeAndConditionEntrances(field: 'method' | 'host'): Record<string, Entrance> {
  const inRoute = gatewayEntrances(
    (text) => ({ routes: [{ match: { [field]: text }, respond: {}, limits: ['per-client'] }] }),
    ({ routes: [route] }) => String(field === 'method' ? route?.match.methods : route?.match.hosts),
  );
  return { ...of('route', inRoute), ...conditionEntrances(field) };
}

const unchanged = (text: string): [string, string] => [text, text];

const METHODS: Kind = {
  entrances: routeAndConditionEntrances('method'),
  good: ['POST', 'PURGE', 'BAN'].map(unchanged),
  bad: [
    ['PSOT', /did you mean "POST"/],
    ['ALL', /remove method/],
    ['ANY', /remove method/],
  ],
};

const HOSTS: Kind = {
  entrances: routeAndConditionEntrances('host'),
  good: ['my_app', '*.example.com'].map(unchanged),
  bad: [['_', /remove host/]],
};

const HEADER_PATTERNS: Kind = {
  entrances: conditionEntrances('header:x-env'),
  good: ['dev%7Ctest', '%21prod', 'auth0|5f7c8ec7', 'auth0|*', '7|Xy3k', '!x9$Lq', '~ann'].map(
    unchanged,
  ),
  bad: [
    ['dev|test', /list.*%7C/],
    ['(v1|v2)', /list.*%7C/],
    ['~^dev', /regular expression.*%7E/],
    ['^dev$', /regular expression.*%5E/],
    ['!prod', /except.*%21/],
  ],
};

const CLIENT_IP_HEADERS: Kind = {
  entrances: fileEntrances(
    (clientIpHeader) => ({ trustedProxies: ['10.0.0.0/24'], clientIpHeader }),
    ({ clientIpHeader }) => clientIpHeader,
  ),
  good: ['x-real-ip', 'x_real_ip', 'http_x_real_ip'].map(unchanged),
  bad: [
    ['$http_x_real_ip', /write x-real-ip/],
    ['HTTP_X_REAL_IP', /write x-real-ip.*lower case/],
    ['$remote_addr', /variable/],
    ['proxy_protocol', /server\.proxyProtocol/],
  ],
};

const PRICES: Kind = {
  entrances: fileEntrances(
    (text) => {
      const defaultPrice = { input: unquoted(text), output: 10 };
      return withLimit({ ...BUDGET, cost: { 'llm-price': { defaultPrice } } });
    },
    ({ limits }) =>
      /"defaultPrice":\{"input":([\d.]+)/.exec(JSON.stringify([...limits.values()]))?.[1] ?? '',
  ),
  good: ['2.5', '0.001', '0'].map(unchanged),
  bad: [
    ['0.0000025', /per token.*\$2\.50? /],
    ['1.5e-7', /per token.*\$0\.15 /],
    ['$0.0006', /per token.*\$600 /],
  ],
};

const TOKEN = `${SECRET}-0123456789`;
const PEERS = { listen: '127.0.0.1:7946', discovery: { hosts: ['127.0.0.1:7947'] } };
const adminTokenOf = ({ admin }: Config): string => String(admin.token);
const peerSecretOf = ({ peers }: Config): string => String(peers?.secrets?.[0]);
const passwordOf = ({ redis }: Config): string => String(redis?.password);
const redisWith = (password: string) => ({ url: 'redis://127.0.0.1', keyPrefix: 'a', password });

const SECRETS: Kind = {
  entrances: {
    ...of(
      'admin token',
      gatewayEntrances((token) => ({ admin: { token } }), adminTokenOf),
    ),
    ...of(
      'peers',
      fileEntrances((secret) => ({ peers: { ...PEERS, secret } }), peerSecretOf),
    ),
    ...of(
      'Redis',
      fileEntrances((password) => ({ redis: redisWith(password) }), passwordOf),
    ),
    SLUICE_ADMIN_TOKEN: (text) => inFlags({ env: { SLUICE_ADMIN_TOKEN: text } }, adminTokenOf),
    SLUICE_PEER_SECRET: (text) =>
      inFlags({ peers: PEERS.listen, env: { SLUICE_PEER_SECRET: text } }, peerSecretOf),
    'the library': (password) =>
      inLibrary({ name: 'api', rate: '100/1m', redis: redisWith(password) }, passwordOf),
  },
  good: [
    [TOKEN, TOKEN],
    [`${TOKEN}\r\n`, TOKEN],
    [`$${TOKEN}%`, `$${TOKEN}%`],
    ['literal:$(SLUICE_ADMIN_TOKEN)', '$(SLUICE_ADMIN_TOKEN)'],
    ['literal:/run/secrets/admin_token', '/run/secrets/admin_token'],
    unchanged('/k3Jd/x9QmZp/7TfLw2Hs8Vb'),
  ],
  bad: [
    ...[
      '/run/secrets/admin_token',
      '/run/secrets/ADMIN_TOKEN',
      './secrets/admin-token.txt',
      'file:/run/secrets/admin_token',
      'env:SLUICE_ADMIN_TOKEN',
      '{file./run/secrets/admin_token}',
      '@/run/secrets/token',
      'os.environ/ADMIN_TOKEN',
    ].map((text) => [text, /refers to a file or a variable.*literal:/] as const),
    ['$(SLUICE_ADMIN_TOKEN)', /placeholder.*literal:/],
    ['%SLUICE_ADMIN_TOKEN%', /placeholder/],
    [`<${TOKEN}>`, /placeholder/],
    [`${TOKEN}\n${TOKEN}`, /control character|must not contain spaces/],
  ],
};

/** All kinds, by their name. */
export const KINDS: Readonly<Record<string, Kind>> = {
  'a client': CLIENTS,
  'a block': BLOCKS,
  'the literal key of a new customer': NEW_KEYS,
  'the name of a new customer': NAMES_OF_CUSTOMERS,
  'a pattern for the user agent': USER_AGENT_PATTERNS,
  'the key of an override': OVERRIDE_KEYS,
  'the key of a limit': KEYS,
  'one part of a key': KEY_PARTS,
  'the field of a condition': CONDITION_FIELDS,
  'a network that gets trust': TRUSTED_NETWORKS,
  'a network in a list that gives no trust': LISTED_NETWORKS,
  'a pattern for a path': PATH_PATTERNS,
  'a method': METHODS,
  'a host': HOSTS,
  'a pattern for a header': HEADER_PATTERNS,
  'the header with the client address': CLIENT_IP_HEADERS,
  'a price': PRICES,
  'a rate': RATES,
  'a budget': BUDGETS,
  'a count': COUNTS,
  'a secret': SECRETS,
};
