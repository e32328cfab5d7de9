# expect: 12:12: 200/1s has no effect: 100/1m always denies first (remove it, or make it stricter)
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
    rate: [200/1s, 100/1m]
