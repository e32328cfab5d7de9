# expect: 9:14: Content-Type is set by the exporter and cannot be configured (remove it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
tracing:
  endpoint: http://127.0.0.1:4318
  headers: { Content-Type: application/json }
