# expect: 2:42: must have at least 16 characters (generate one with openssl rand -hex 32)
peers: { listen: 127.0.0.1:7946, secret: too-short, discovery: { dns: peers.internal } }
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
    sharing: mesh
