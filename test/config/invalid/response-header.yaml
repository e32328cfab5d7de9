# expect: 13:18: Retry-After is set by Sluice and cannot be configured (remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
    response:
      headers: { Retry-After: '5' }
