# expect: 3:9: the block list supports patterns only for header:user-agent (use a limit with match and deny: true, or write %2A for a literal *)
# expect: 4:10: the exempt list does not support patterns (use the "except" condition of a limit, or write %2A for a literal *)
block: ["header:x-tenant=trial-*"]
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
