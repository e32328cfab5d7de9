# expect: 3:43: some endpoints use TLS and others do not (use https:// for all endpoints, or for none)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd: { endpoints: [http://10.0.0.1:2379, https://10.0.0.2:2379], keyPrefix: shop }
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
