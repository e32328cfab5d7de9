# expect: 14:16: the override in line 13 matches these keys first (the first matching pattern applies; put the more specific one first)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: header:x-api-key
    rate: 100/1m
    overrides:
      - { key: "partner-*", rate: 200/1m }
      - { key: "partner-gold-*", rate: 500/1m }
