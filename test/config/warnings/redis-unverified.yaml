# expect: 5:13: warning: redis.tls.verify is false, so anyone on the network path can pose as Redis and read the password (if the provider offers a CA certificate, set redis.tls.ca instead)
redis:
  url: rediss://redis.internal:6379
  tls:
    verify: false
upstreams:
  app:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: app
