# expect: 3:44: username is set, but password is missing (set password; if the user has none, use any value)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd: { endpoints: [http://10.0.0.1:2379], username: sluice, keyPrefix: shop }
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
