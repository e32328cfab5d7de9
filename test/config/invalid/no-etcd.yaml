# expect: 13:14: sharing: leader requires an etcd block, which is missing (add etcd: { endpoints: [http://127.0.0.1:2379], keyPrefix: <application> }, or set sharing: local)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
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
    sharing: leader
