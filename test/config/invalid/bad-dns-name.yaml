# expect: 2:52: "10.0.0.1" is not a DNS name (use a DNS name that resolves to all instances, optionally followed by :port)
peers: { listen: 127.0.0.1:7946, discovery: { dns: 10.0.0.1 } }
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
    sharing: mesh
