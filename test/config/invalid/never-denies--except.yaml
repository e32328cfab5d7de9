# expect: 13:5: this limit has no effect: its "except" condition excludes every request that the limit would apply to (narrow or remove the "except" condition)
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
    match: { path: /api/v1/* }
    except: { path: /api/* }
