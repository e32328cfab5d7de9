# expect: 7:20: the host "example.com:8080" has a port (remove the port; it is ignored)
# expect: 10:20: the host "api.*.com" is not a host pattern (use api.example.com, or *.example.com for all its subdomains)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { host: "example.com:8080" }
    upstream: api
    limits: [per-client]
  - match: { host: "api.*.com" }
    upstream: api
limits:
  per-client:
    key: ip
    rate: 100/1m
