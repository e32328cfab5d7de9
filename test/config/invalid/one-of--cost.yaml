# expect: 12:11: llm-tokens cannot be combined with other costs (remove one of them)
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
    cost: { request: 5, llm-tokens: { output: 4 } }
