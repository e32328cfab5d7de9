# expect: 2:9: "localhost" is not a valid address (use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 or "[::]:8080" for all interfaces)
listen: localhost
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
