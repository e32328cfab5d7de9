# expect: 14:33: a burst of 200000000 on 100/1d is too large to be counted exactly (count × window in milliseconds has to stay below 2^53; use a smaller count or window)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: token-bucket
    rate: 100/1d
    overrides:
      - { key: 10.0.0.1, burst: 200000000 }
