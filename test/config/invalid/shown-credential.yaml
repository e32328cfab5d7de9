# expect: 12:32: header:x-api-key cannot be shown: its name is that of a credential (remove it; to see names, give the records of customers a label)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    rate: 100/1m
    key: [header:x-tenant, header:x-api-key]
    showKey: [header:x-tenant, header:X-Api-Key]
