# expect: 3:44: password is set, but username is missing (etcd has no default user; set both)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
etcd: { endpoints: [http://10.0.0.1:2379], password: "${SLUICE_TEST_WORD}", keyPrefix: shop }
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
