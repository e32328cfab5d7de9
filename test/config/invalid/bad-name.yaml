# expect: 9:3: "per client" is not a valid name (use up to 64 letters, digits, . _ -, starting with a letter or digit)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per client:
    key: ip
    rate: 100/1m
