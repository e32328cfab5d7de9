# expect: 16:14: warning: 5/1m is too small for sharing: mesh on 5 instances (clients within the limit would be denied; use sharing: random-leaders, or raise the limit to at least 50)
# expect: 20:14: warning: 20/1m is too small for sharing: gossip on 5 instances (clients within the limit would be denied; use sharing: random-leaders, or raise the limit to at least 50)
peers:
  listen: 127.0.0.1:7946
  discovery: { dns: peers.internal }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [login, page]
limits:
  login:
    key: ip
    rate: 5/1m
    sharing: mesh
  page:
    key: ip
    rate: [20/1m, 600/1h]
    sharing: gossip
