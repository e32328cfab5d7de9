# expect: 13:12: burst is not supported by fixed-window (burst applies only to token-bucket; remove it, or write algorithm: token-bucket)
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
    rate: 100/1m
    burst: 20
