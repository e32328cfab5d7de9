/** Names the type of a setting for readers, such as `integer 1–16`. */
import type { Setting, ValueSetting } from '../../src/config/schema/setting.ts';
import type { ValueType } from '../../src/config/values/value-types.ts';
import { formatValue, nounOf } from '../../src/config/values/value-types.ts';
import { code } from './markdown.ts';

/** The types whose noun in error messages would be too long or too vague here. */
const TYPE_NAMES: Partial<Record<ValueType, string>> = {
  integer: 'integer',
  boolean: 'boolean',
  address: 'host:port',
  listener: 'host:port',
  node: 'host:port',
  file: 'path',
  glob: 'key or pattern',
  keyPart: 'key part',
  keyPartOrNone: 'key part',
  headerName: 'header name',
  clientIpHeader: 'header name',
  metricsPath: 'path',
  sentinelName: 'string',
  username: 'string',
  cidr: 'CIDR block',
  server: 'URL',
  etcdUrl: 'URL',
  redisUrl: 'URL',
  collector: 'URL',
  workers: '`auto` or integer',
  denials: '`all` or integer',
};

/** Returns the type of a setting, with its allowed values or its bounds. */
export function settingType(setting: Setting): string {
  switch (setting.kind) {
    case 'value':
      return setting.fileEntry
        ? `${valueType(setting)} or ${code('{ file }')}`
        : valueType(setting);
    case 'map':
      return setting.keys === undefined ? settingType(setting.entry) : 'map';
    case 'list': {
      const entry = settingType(setting.entry);
      return setting.orOne ? `${entry}, or a list` : `list (${entry})`;
    }
    case 'section':
      return setting.short === undefined ? 'block' : 'value or block';
  }
}

function valueType(setting: ValueSetting): string {
  const { type, rule } = setting;
  if (rule.words !== undefined) return rule.words.map((word) => code(String(word))).join(', ');

  const name = TYPE_NAMES[type] ?? nounOf(type).replace(/^(?:an?|the) /, '');
  return `${name}${boundsOf(setting)}`;
}

function boundsOf({ type, rule: { min, max } }: ValueSetting): string {
  const show = (bound: number): string => formatValue(type, bound);
  if (min !== undefined && max !== undefined) return ` ${show(min)}–${show(max)}`;
  if (max !== undefined) return ` ≤ ${show(max)}`;
  if (min === undefined) return '';

  // A minimum of one millisecond or one byte only says that 0 is not allowed.
  const hasUnit = type === 'duration' || type === 'size';
  if (hasUnit && min === 0) return ' or `0`';
  if (hasUnit && min === 1) return '';
  return ` ≥ ${show(min)}`;
}
