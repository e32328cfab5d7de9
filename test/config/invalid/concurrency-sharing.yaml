# expect: 13:14: concurrency limits cannot use sharing: gossip (use sharing: redis or random-leaders, or local for a separate limit on each instance)
peers: { listen: 127.0.0.1:7946, discovery: { dns: peers.internal } }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    algorithm: concurrency
    sharing: gossip
    max: 5
