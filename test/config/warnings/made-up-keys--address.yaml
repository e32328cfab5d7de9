# expect: 9:22: warning: clients can evade this limit: every key that they make up gets a fresh quota (use key: ip, with clientIpHeader: cf-connecting-ip)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client: { key: header:cf-connecting-ip|ip, rate: 100/1m }
