# expect: 7:41: token-bucket cannot correct a charge after the response (use algorithm: sliding-window)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [{ limit: per-client, cost: llm-tokens }]
limits:
  per-client:
    key: ip
    rate: 100/1m
    algorithm: token-bucket
