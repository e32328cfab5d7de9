# expect: 13:9: warning: these clients are blocked only if they do not send header:x-api-key (to block them on all routes, whatever they send, add them to the top-level block list)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client, per-address]
limits:
  per-client:
    key: header:x-api-key|ip
    rate: 100/1m
    overrides:
      - { key: ip=203.0.113.7, deny: true }
  per-address:
    key: ip
    rate: 100/1m
