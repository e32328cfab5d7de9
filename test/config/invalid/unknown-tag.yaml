# expect: 2:10: this YAML tag is not supported (quote a value that starts with !)
headers: !style legacy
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
