# expect: 12:23: warning: charge.status matches a 429 from the upstream, but not a 429 that Sluice itself sends (to lock out clients that exceed a limit, set ban on that limit)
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
    charge: { status: 429 }
