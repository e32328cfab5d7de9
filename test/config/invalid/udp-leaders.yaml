# expect: 4:14: limit per-client uses sharing: random-leaders, which requires TCP (set transport: tcp, or remove it)
peers:
  listen: 127.0.0.1:7946
  transport: udp
  discovery: { dns: peers.internal }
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
