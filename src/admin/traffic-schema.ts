/** The schemas of the traffic of all instances in a snapshot. See `fleet-traffic.ts`. */
import { Type } from 'typebox';
import { Quantiles } from './schemas.ts';

/** The schema of a rate. */
export const PerSecond = Type.Number({ minimum: 0, description: 'Per second.' });
const Steps = Type.Array(PerSecond);
const Decisions = { allowedPerSecond: PerSecond, deniedPerSecond: PerSecond };
const Identity = {
  id: Type.String(),
  name: Type.String({
    description: 'Its address in `peers`, or else its host, with a number if others share that.',
  }),
};
const InstanceDecisions = Type.Object({ ...Identity, ...Decisions });
const Requests = Type.Object({ successful: PerSecond, throttled: PerSecond, failed: PerSecond });
const EventLoop = Type.Object(
  {
    lag: Type.Object(Quantiles.properties, { description: 'Seconds by which timers were late.' }),
    overloaded: Type.Boolean({
      description: 'Whether lags above 20 ms add up to 15 seconds. One pause is not enough.',
    }),
  },
  { description: 'Of the worst process, if the entry covers several. Left out if unknown.' },
);
const InstanceRequests = Type.Object({
  ...Identity,
  perSecond: Requests,
  redisLatency: Type.Optional(
    Type.Object(Quantiles.properties, {
      description: 'Seconds that decisions of the strategy redis took, which may be several calls.',
    }),
  ),
  eventLoop: Type.Optional(EventLoop),
});

/** The schema of the decisions of one sharing strategy. */
export const SharingDecisions = Type.Object({
  sharing: Type.String({ description: 'The sharing strategy.' }),
  perSecond: PerSecond,
  latency: Type.Optional(Quantiles),
});

/** The schema of the requests of all instances. */
export const FleetTrafficSchema = Type.Object(
  {
    scope: Type.Enum(['instance', 'all', 'some', 'sample'], {
      description: 'The instances that are included: only this one, all, some, or a sample.',
    }),
    instances: Type.Integer({ description: 'Included. With Redis, each worker counts as one.' }),
    knownInstances: Type.Integer({ description: 'Including those without data.' }),
    history: Type.Object(
      { stepSeconds: Type.Integer(), successful: Steps, throttled: Steps, failed: Steps },
      { description: 'The last 15 minutes, the oldest first, without instances that have ended.' },
    ),
    perSecond: Requests,
    byInstance: Type.Array(InstanceRequests, {
      description: 'The overloaded and the busiest instances, sorted by name.',
    }),
    bySharing: Type.Array(SharingDecisions),
  },
  { description: 'The sum over instances, in the last minute. Each request counts once.' },
);

/** The schema of the decisions of one limit on all instances. */
export const LimitTrafficSchema = Type.Object(
  {
    ...Decisions,
    byInstance: Type.Optional(
      Type.Array(InstanceDecisions, {
        description: 'The busiest instances, sorted by name. Only for the busiest limits.',
      }),
    ),
    others: Type.Optional(
      Type.Object(
        { instances: Type.Integer(), ...Decisions },
        { description: 'The sum of the instances beyond those in `byInstance`.' },
      ),
    ),
  },
  {
    description:
      'The last minute on the instances in `traffic`, with denials in shadow mode. ' +
      'Left out if an instance has reported only busier limits.',
  },
);
