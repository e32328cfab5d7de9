# expect: 6:7: some nodes use TLS and others do not (use rediss:// for all nodes, or for none)
# expect: 7:7: this node has different credentials than another node (use the same credentials for all nodes)
redis:
  cluster:
    - redis://u:secret@10.0.0.1:6379
    - rediss://10.0.0.2:6379
    - redis://u:other@10.0.0.3:6379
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
