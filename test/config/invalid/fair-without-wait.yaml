# expect: 8:42: fair requires wait ("fair" only sets the order of waiting requests; add wait: 10s, or remove fair)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, fair: ip }
