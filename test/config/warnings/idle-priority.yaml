# expect: 7:53: warning: priority has no effect: no request waits on this route (add an enforced limit with wait, or remove priority)
# expect: 12:72: warning: priority has no effect on any route with this limit (the priority of a plan applies only if the route has an enforced limit with "wait" and does not set its own priority)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { match: { path: /a }, upstream: api, priority: high }
  - { match: { path: /b }, upstream: api, limits: [app, idle], priority: low }
  - { upstream: api, limits: [app, used] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s }
  idle: { key: header:x-api-key, rate: 9/1s, plans: { pro: { priority: high } } }
  used: { key: header:x-api-key, rate: 9/1s, plans: { pro: { priority: high } } }
