# expect: 11:11: "0/1m" is not a rate (the minimum count is 1; to refuse requests, write deny: true in place of rate)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 0/1m
