# expect: 3:10: the token must not contain spaces or non-ASCII characters (use visible ASCII characters)
admin:
  token: "two words"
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
