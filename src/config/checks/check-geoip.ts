/** Checks the files of `geoip`, and that they have what keys and conditions read. */
import { statSync } from 'node:fs';
import { MAX_GEOIP_BYTES } from '../../base/network/geoip.ts';
import type { GeoIpField } from '../../base/network/geoip-database.ts';
import { GeoIpDatabase } from '../../base/network/geoip-database.ts';
import { readBytesSync } from '../../base/text/text-file.ts';
import { unreadableReason } from '../certificates/pem-files.ts';
import { sourceUsesOf } from './source-uses.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

const EXAMPLES: Readonly<Record<GeoIpField, string>> = {
  asn: 'GeoLite2-ASN.mmdb',
  country: 'GeoLite2-Country.mmdb',
};

/** Reports files that cannot be used, and `asn` or `country` without a file that has them. */
export function checkGeoIp(context: ValidationContext): void {
  const { geoip, limits, upstreams } = context.file;
  const databases = geoip.map((file, index) => readDatabase(file, index, context));
  const lacks = (field: GeoIpField): boolean => databases.every((each) => each?.lacks(field));
  const isLacking = { asn: lacks('asn'), country: lacks('country') };

  const uses = [
    ...Array.from(limits.values(), (limit) => sourceUsesOf(limit, context.places)).flat(),
    ...Array.from(upstreams, ([name, { sticky = [] }]) => ({
      path: `upstreams/${name}/sticky`,
      part: sticky,
    })),
  ];
  for (const { path, part } of uses) {
    for (const { kind } of part) {
      if ((kind !== 'asn' && kind !== 'country') || !isLacking[kind]) continue;

      if (geoip.length === 0) {
        const hint = `add a MaxMind DB file: geoip: [${EXAMPLES[kind]}]`;
        reporter(context, 'no-geoip').atValue(path, `${kind} requires geoip`, hint);
      } else {
        const message =
          `none of the geoip files seems to contain ${kind} data, ` +
          'so the value will be "unknown"';
        const hint = `add a file such as ${EXAMPLES[kind]}`;
        warner(context, 'geoip-lacks-part').atValue(path, message, hint);
      }
    }
  }
}

function readDatabase(
  file: string,
  index: number,
  context: ValidationContext,
): GeoIpDatabase | undefined {
  const { places, pem } = context;
  const path = places.written(`geoip/${index}`) ? `geoip/${index}` : 'geoip';
  let reason = 'it is not a regular file';
  try {
    // Reading a pipe or a device might never end.
    const absolute = pem.resolve(file);
    if (statSync(absolute).isFile()) {
      return new GeoIpDatabase(readBytesSync(absolute, MAX_GEOIP_BYTES));
    }
  } catch (error) {
    reason = unreadableReason(error);
  }

  const message = `${places.show(path, file)} cannot be read: ${reason}`;
  const hint = 'use the path of an unpacked .mmdb file, relative to the configuration file';
  reporter(context, 'geoip-file').atValue(path, message, hint);
  return undefined;
}
