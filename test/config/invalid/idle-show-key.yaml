# expect: 12:14: header:x-team is not in the key of this limit (use header:x-tenant or ip)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    rate: 100/1m
    key: header:x-tenant|ip
    showKey: header:x-team
