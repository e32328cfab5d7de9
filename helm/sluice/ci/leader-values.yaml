# sharing: leader. Only instances that are registered in etcd decide.
replicaCount: 3
config:
  upstreams:
    orders:
      servers: ["http://orders.shop.svc:3000"]
  routes:
    - match: { path: /v1/orders/* }
      upstream: orders
      limits: [per-client]
  limits:
    per-client: { key: "header:x-api-key|ip", rate: 100/1m, sharing: leader }
  etcd:
    endpoints: ["http://etcd-0.etcd.shop.svc:2379", "http://etcd-1.etcd.shop.svc:2379"]
    keyPrefix: orders
    username: sluice
secrets:
  peerSecret: only-for-this-file
  etcdPassword: only-for-this-file
