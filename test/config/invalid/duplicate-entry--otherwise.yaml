# expect: 9:46: limit "calm" has already denied every request that reaches this alternative route (remove it here, or name another limit)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits:
      - limit: calm
        otherwise: { upstream: api, limits: [calm] }
limits:
  calm: { key: global, rate: 50/1s }
