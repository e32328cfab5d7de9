# expect: 2:57: "consul" is not a valid value here (use one of redis, etcd)
peers: { listen: 127.0.0.1:7946, discovery: { registry: consul } }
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
