# expect: 12:11: "llm-token" is not a cost (use a positive integer, bytes, header:<name>, body:<field>, or cost: llm-tokens)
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
    cost: llm-token
