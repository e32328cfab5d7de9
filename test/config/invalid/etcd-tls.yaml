# expect: 5:3: the tls block has no effect: the endpoints do not use TLS (use https://)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd:
  endpoints: [http://10.0.0.1:2379]
  tls: { servername: etcd.internal }
  keyPrefix: shop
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
