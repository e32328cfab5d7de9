# expect: 5:35: "redis://10.0.0.1:26379" is not the address of a sentinel (use host:port, for example 10.0.0.1:26379)
# expect: 5:59: "10.0.0.2" is not the address of a sentinel (use host:port, for example 10.0.0.1:26379)
# expect: 5:69: port 0 is not a valid port (use host:port, for example 10.0.0.1:26379)
redis:
  sentinel: { name: main, nodes: [redis://10.0.0.1:26379, 10.0.0.2, "10.0.0.3:0"] }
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
