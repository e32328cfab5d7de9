# expect: 12:11: the maximum of this cost is unknown (remove reserve: max; Sluice knows a maximum only for LLM tokens)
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
    cost: { response: bytes }
    reserve: max
