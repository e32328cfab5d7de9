# expect: 2:34: discovery has no hosts, file, registry or dns (for example hosts: ["10.1.2.3:7946","10.1.2.4:7946"])
peers: { listen: 127.0.0.1:7946, discovery: {} }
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
