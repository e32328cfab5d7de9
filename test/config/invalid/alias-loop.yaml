# expect: 5:9: this alias refers to itself
upstreams:
  api: &api
    servers: [http://127.0.0.1:3000]
    <<: *api
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
