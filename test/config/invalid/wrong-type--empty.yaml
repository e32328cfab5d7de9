# expect: 2:1: server has no value; expected a map (set a value, or remove the key)
server:
  # headersTimeout: 10s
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
