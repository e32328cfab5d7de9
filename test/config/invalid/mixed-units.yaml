# expect: 7:57: the rate of the limit is in dollars, but the cost is not (set cost: llm-price, or write the rate without $)
upstreams:
  llm: { servers: [http://127.0.0.1:8000] }
routes:
  - { upstream: llm, limits: [budget] }
limits:
  budget: { key: header:x-api-key, rate: $50/1mo, cost: llm-tokens }
