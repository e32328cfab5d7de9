# expect: 12:18: whenMissing: deny has no effect: this key is always present (only headers, cookies, query parameters, fields of the body and certificates can be missing)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: header:x-api-key|ip
    rate: 100/1m
    whenMissing: deny
