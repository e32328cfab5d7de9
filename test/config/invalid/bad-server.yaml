# expect: 6:15: "10.0.0.1:3000" must start with http:// or https:// (did you mean http://10.0.0.1:3000?)
# expect: 6:30: "http://10.0.0.2:3000/v1" has a path (write http://10.0.0.2:3000; the path of the request is forwarded)
# expect: 6:55: "http://***@10.0.0.3" has credentials (remove them; credentials are not supported in upstream URLs)
upstreams:
  api:
    servers: [10.0.0.1:3000, http://10.0.0.2:3000/v1, "http://user:secret@10.0.0.3"]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
