# expect: 12:1: the file contains a second YAML document (remove the --- line)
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
---
listen: 127.0.0.1:8081
