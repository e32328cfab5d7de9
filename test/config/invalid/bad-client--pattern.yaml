# expect: 3:9: block and exempt compare whole values, so * is not a pattern here (use a limit with key: header:user-agent and an override with deny: true)
# expect: 4:10: block and exempt compare whole values, so * is not a pattern here (use except on a limit)
block: ["header:user-agent=*Bytespider*"]
exempt: ["header:x-api-key=partner-*"]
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
