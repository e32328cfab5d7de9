# expect: 2:9: port 80800 is out of range; the maximum is 65535 (use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 or "[::]:8080" for all interfaces)
listen: 127.0.0.1:80800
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
