# expect: 8:22: "127.0.0.1:4318" is not the URL of a collector (use http://host:4318)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
# host:port without a scheme
tracing: { endpoint: "127.0.0.1:4318" }
