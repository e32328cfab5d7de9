# expect: 6:20: an unquoted value that starts with * is a YAML alias, but its anchor is not defined (quote patterns: "*…")
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { host: *.example.com }
    upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
