# expect: 2:9: ${PORT:8080} is not a valid reference to an environment variable (use ${NAME}, ${NAME:-default} without braces or quotes in the default, or $${ for a literal ${)
listen: 127.0.0.1:${PORT:8080}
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
