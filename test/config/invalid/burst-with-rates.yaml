# expect: 13:12: burst cannot be combined with several rates (with several rates, the count of each rate is its burst)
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
    rate: [10/1s, 100/1m]
    burst: 20
