# expect: 12:32: header:x-api-key cannot be shown: its name suggests that it is a credential (remove it; to see customer names instead, add a label to each customer record)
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
