/**
 * Finds the Gateway that the guide names. The test uses no other Gateway, because a route makes
 * the test's pods reachable from outside the cluster.
 */
import assert from 'node:assert/strict';
import { RECOMMENDED } from '../../test/support/docs/main-path.ts';
import type { Sandbox } from './sandbox.ts';

export const PARENT_REF =
  RECOMMENDED.httpRoute?.parentRefs[0] ?? assert.fail('the example names no Gateway');
export const GATEWAY_NAME = `${PARENT_REF.namespace}/${PARENT_REF.name}`;

export interface Gateway {
  readonly address: string;
  /** The host name of this run. With a shared name, the route of another run could answer. */
  readonly host: string;
}

/** Returns `undefined` if the Gateway or its CRD does not exist. Rejects on any other failure. */
export async function findGateway(sandbox: Sandbox): Promise<Gateway | undefined> {
  const resource = 'gateways.gateway.networking.k8s.io';
  const crd = await sandbox.run(`kubectl get crd ${resource} --ignore-not-found -o name`);
  if (!crd) return undefined;

  const { name, namespace } = PARENT_REF;
  const manifest = await sandbox.run(
    `kubectl -n ${namespace} get ${resource} ${name} --ignore-not-found -o json`,
  );
  if (!manifest) return undefined;

  const address = JSON.parse(manifest).status?.addresses?.[0]?.value;
  if (!address) {
    throw new Error(`The Gateway ${GATEWAY_NAME} has no address. Check that its controller runs.`);
  }
  return { address, host: `${sandbox.namespace}.example.com` };
}
