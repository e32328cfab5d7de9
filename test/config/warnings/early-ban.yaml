# expect: 14:5: warning: a ban after fewer than 600 denials can lock out a browser, or a client that obeys Retry-After (raise ban.after, for example ban: { for: 10m, after: 600 })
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
    rate: 100/1m
    sharing: gossip
    ban: 10m
