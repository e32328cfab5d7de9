# expect: 14:45: max is not supported by fixed-window (max belongs to concurrency)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: fixed-window
    rate: 10/1m
    overrides:
      - { key: 10.0.0.1, rate: 100/1m, max: 5 }
