# expect: 12:11: sharing: mesh does not support calendar windows (use sharing: redis or random-leaders)
peers: { listen: 127.0.0.1:7946, discovery: { hosts: [127.0.0.1:7947] } }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [monthly]
limits:
  monthly:
    key: ip
    rate: 100000/1mo
    sharing: mesh
