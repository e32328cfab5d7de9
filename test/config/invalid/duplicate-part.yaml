# expect: 10:17: header:x-a appears twice in this part of the key (remove one)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ["ip", "header:x-a|header:X-A"]
    rate: 100/1m
