# expect: 12:25: a limit cannot respond with 502 (use 400 to 499, or 503)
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
    response: { status: 502 }
