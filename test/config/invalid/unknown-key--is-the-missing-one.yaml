# expect: 11:5: unknown key "kye" (did you mean "key"?)
# expect: 12:5: unknown key "rates" (did you mean "rate"?)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    kye: ip
    rates: 100/1m
