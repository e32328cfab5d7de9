# expect: 12:14: sharing: gossip requires a peers block, which is missing (add a peers block as in docs/guides/run-without-redis.md, or set sharing: local)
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
    sharing: gossip
