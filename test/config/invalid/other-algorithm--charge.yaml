# expect: 13:13: concurrency cannot correct a charge after the response (use algorithm: sliding-window)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    max: 10
    algorithm: concurrency
    charge: { status: 401 }
