/** Checks that `requestIdHeader` names a header that Sluice may replace, log and send back. */
import { hasNameOfCredential } from '../secrets/secret-names.ts';
import { isSetBySluice } from './check-route.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Matches the headers that describe the body, earlier proxies or a trace. */
const STANDARD_HEADER = /^(?:content-.*|x-forwarded-.*|forwarded|via|traceparent|tracestate)$/;

/** Reports a `requestIdHeader` that already has another purpose. */
export function checkRequestId(context: ValidationContext): void {
  const name = context.file.requestIdHeader;
  if (name === undefined) return;

  const purpose = otherPurposeOf(name, context);
  if (purpose === undefined) return;

  const message = `${name} cannot contain the request ID: ${purpose}`;
  const hint = 'use a dedicated header, such as x-request-id';
  reporter(context, 'request-id-header').atValue('requestIdHeader', message, hint);
}

function otherPurposeOf(name: string, { file }: ValidationContext): string | undefined {
  if (hasNameOfCredential({ kind: 'header', name }))
    return 'its name suggests that it is a credential';

  const header = canonicalHeader(name);
  if (isSetBySluice(header, 'responseHeaders') || STANDARD_HEADER.test(header)) {
    return 'it has another meaning in HTTP';
  }
  if (header === canonicalHeader(file.clientIpHeader)) return 'it is the clientIpHeader';

  const ofLimits = [...file.limits.values()].flatMap(({ key, plan = [] }) => [
    ...key.flat(),
    ...plan,
  ]);
  const sources = [...ofLimits, ...(file.customers ?? [])];
  const isRead = sources.some(
    (each) => each.kind === 'header' && canonicalHeader(each.name) === header,
  );
  return isRead ? 'Sluice already reads a key, a plan or a customer from this header' : undefined;
}

/** Returns one spelling for all names that an application reads as the same header. */
export function canonicalHeader(name: string): string {
  return name.toLowerCase().replace(/[^a-z0-9]/g, '-');
}
