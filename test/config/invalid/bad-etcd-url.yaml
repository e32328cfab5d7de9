# expect: 5:21: "etcd://10.0.0.1" is not the URL of an etcd member (use http://host:2379, or https://host:2379 for TLS)
# expect: 5:38: "http://***@10.0.0.1:2379" has credentials (use etcd.username and etcd.password)
# expect: 5:75: "http://10.0.0.1:2379/v3" has a path (use http://host:2379, or https://host:2379 for TLS)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd: { endpoints: [etcd://10.0.0.1, "http://user:hunter2@10.0.0.1:2379", "http://10.0.0.1:2379/v3"], keyPrefix: shop }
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
