# Like random-leaders.yaml, but only instances that are registered in etcd can lead, so a key never has two leaders.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

peers:
  secret: "${SLUICE_PEER_SECRET}"
  # Instances register in etcd.
  discovery: { registry: etcd }

etcd:
  endpoints: [https://10.2.0.1:2379, https://10.2.0.2:2379, https://10.2.0.3:2379]
  username: sluice
  password: "${SLUICE_ETCD_PASSWORD}"
  # Choose a prefix that no other application uses in this etcd.
  keyPrefix: shop

upstreams:
  shop:
    servers: [http://10.0.0.1:3000]

routes:
  - upstream: shop
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 600/1m
    sharing: leader
    # During a network partition, respond with 503 rather than risk exceeding the limit.
    onFailure: deny
