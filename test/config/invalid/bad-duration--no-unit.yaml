# expect: 5:14: 30 is not a duration (use a whole number and a unit, such as 500ms, 10s, 1m, 1h or 1d)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    timeout: 30
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
