# expect: 3:20: the list is empty (add at least one entry)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd: { endpoints: [], keyPrefix: shop }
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
