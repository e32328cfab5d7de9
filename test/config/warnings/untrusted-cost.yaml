# expect: 12:11: warning: x-cost is ignored and the cost is 1, because clients could forge it (add the proxy that sets it to trustedProxies, or let the upstream set it: cost: { response: header:x-cost })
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
    cost: header:x-cost
