# expect: 4:3: the tls block has no effect: the URL does not use TLS (use rediss://)
redis:
  url: redis://10.0.0.1:6379
  tls: { servername: redis.internal }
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
