# expect: 2:53: "no-such-list.txt" cannot be read: the file does not exist (use a file with one host:port per line)
peers: { listen: 127.0.0.1:7946, discovery: { file: no-such-list.txt } }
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
