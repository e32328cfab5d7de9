# expect: 9:3: a sliding-window limit requires a rate (for example rate: 100/1m)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
