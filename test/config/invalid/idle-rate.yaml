# expect: 11:19: 100000/1m has no effect: 10/1s always denies first (remove it, or make it stricter)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: [10/1s, 100000/1m]
