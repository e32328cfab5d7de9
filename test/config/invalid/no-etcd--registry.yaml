# expect: 2:57: registry: etcd requires an etcd block, which is missing (add etcd: { endpoints: [http://127.0.0.1:2379], keyPrefix: <application> })
peers: { listen: 127.0.0.1:7946, discovery: { registry: etcd } }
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
