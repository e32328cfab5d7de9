# expect: 12:11: clients could choose their plan (use jwt:<claim>, or header:<name> of a trusted proxy)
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
