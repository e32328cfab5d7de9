# expect: 10:44: warning: shadow limits never pause a key (follow applies only with mode: enforce)
# expect: 11:44: warning: follow has no effect: no route with this limit has an upstream (follow applies only to requests that Sluice forwards to an upstream)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { match: { path: /own }, respond: {}, limits: [own] }
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, follow: true, mode: shadow }
  own: { key: global, rate: 50/1s, follow: true }
