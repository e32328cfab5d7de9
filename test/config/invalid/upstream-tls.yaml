# expect: 5:5: the tls block has no effect: no server uses TLS (use https:// in servers)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
    tls: { servername: api.internal }
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
