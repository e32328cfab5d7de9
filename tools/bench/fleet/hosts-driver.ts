/**
 * A process that plays the hosts of one instance. For each message, it sends one check from every
 * host, and replies with the number of allowed checks. It fails if a connection has ended.
 */
import assert from 'node:assert/strict';
import { formatRequest, HttpConnection } from '../../../test/support/clients/http.ts';
import type { Round } from './hosts.ts';

const PARALLEL_CHECKS = 16;
const REQUEST = { 'X-Forwarded-Method': 'GET', 'X-Forwarded-Host': 'api', 'X-Forwarded-Uri': '/' };
const connections = new Map<string, HttpConnection>();

async function play({ port, hosts }: Round): Promise<number> {
  const remaining = hosts.values();
  let allowed = 0;
  const work = async (): Promise<void> => {
    for (const { address, key } of remaining) {
      const connection = connections.get(address) ?? (await HttpConnection.openFrom(address, port));
      connections.set(address, connection);
      const headers = { ...REQUEST, 'X-Forwarded-For': address, 'X-Api-Key': key };
      connection.write(formatRequest({ port, path: '/v1/check', headers }));
      const reply = await connection.readReply();
      assert([200, 429].includes(reply.status), `a check got ${reply.status}: ${reply.text()}`);
      if (reply.status === 200) allowed += 1;
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_CHECKS }, work));
  return allowed;
}

process.on('disconnect', () => process.exit());
process.on('message', (round: Round) => void play(round).then((count) => process.send?.(count)));
