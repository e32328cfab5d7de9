# expect: 3:19: "16kb" is not a size (use a number of bytes, or a unit, such as 16KiB, 1MiB or 2GiB)
server:
  maxHeaderBytes: 16kb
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
