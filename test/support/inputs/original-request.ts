import type { DescribedRequest } from '../../../src/request/normalized-request.ts';
import { fieldsOf } from '../../../src/request/normalized-request.ts';

/** A request that another proxy has received. */
export function original({
  host = 'h',
  headers = {},
  uri = '/',
  method = 'GET',
}: {
  host?: string;
  headers?: Parameters<typeof fieldsOf>[0];
  uri?: string;
  method?: string;
} = {}): DescribedRequest {
  const fields = fieldsOf({ ...headers, host: host === '' ? undefined : host });
  return { method, target: uri, fields, peer: '192.0.2.1' };
}
