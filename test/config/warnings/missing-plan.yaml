# expect: 16:5: warning: plan "enterprise" is missing, but another limit of the same route has it (add the plan; write enterprise: {} if it should use the defaults of this limit)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-key, per-address]
limits:
  per-key:
    key: header:x-api-key
    rate: 100/1m
    plans: { pro: { rate: 1000/1m }, enterprise: { unlimited: true } }
  per-address:
    key: ip
    rate: 300/1m
    plans: { pro: { rate: 1000/1m } }
