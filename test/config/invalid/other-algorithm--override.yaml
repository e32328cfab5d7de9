# expect: 14:32: rate is not supported by concurrency (rate belongs to the other algorithms)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: concurrency
    max: 10
    overrides:
      - { key: 10.0.0.1, rate: 100/1m }
