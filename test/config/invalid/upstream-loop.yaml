# expect: 5:15: this server is the gateway itself, which would cause a forwarding loop (use the address of the service behind the gateway)
listen: 0.0.0.0:3000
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
