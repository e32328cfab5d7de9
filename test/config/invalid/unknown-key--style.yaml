# expect: 2:1: unknown key "trusted_proxies" (did you mean "trustedProxies"?)
trusted_proxies: [10.0.0.0/8]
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
