# expect: 2:18: X-Tenant cannot contain the request ID: Sluice already reads a key, a plan or a customer from this header (use a dedicated header, such as x-request-id)
requestIdHeader: X-Tenant
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-tenant]
limits:
  per-tenant:
    rate: 100/1m
    key: header:x-tenant
