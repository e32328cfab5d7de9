# expect: 12:11: clients control this value, so they could choose their own plan (use jwt:<claim>, or header:<name> for a header that a trusted proxy sets)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-key]
limits:
  per-key:
    key: header:x-api-key
    rate: 100/1m
    plan: query:plan
    plans: { pro: { rate: 1000/1m } }
