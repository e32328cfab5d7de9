# expect: 5:14: expected a whole number, found a string (remove the quotes)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    retries: "2"
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
