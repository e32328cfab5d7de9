/** Finding the route of a request. */
import { startUpstream } from '../../../../test/support/stand-ins/upstream.ts';
import { sampleRequests, startGateway } from '../gateway.ts';
import type { Row } from '../row.ts';

export const ROUTING_ROWS: readonly Row[] = [
  {
    name: 'routing/paths',
    baseline: 'a plain GET',
    size: 100,
    unit: 'routes',
    async prepare(context) {
      const upstream = context.cleanup.use(await startUpstream());
      const upstreams = { app: { servers: [upstream.url] } };
      const paths = Array.from({ length: context.size }, () => `/${context.random.hex(6)}`);
      const routes = paths.map((path) => ({ match: { path }, upstream: 'app' }));
      const gateway = await startGateway(context, { upstreams, routes });
      const plain = await startGateway(context, { upstreams, routes: [{ upstream: 'app' }] });
      return {
        feature: sampleRequests(gateway, { requests: paths.map((path) => ({ path })) }),
        baseline: sampleRequests(plain, { requests: [{ path: '/' }] }),
      };
    },
  },
];
