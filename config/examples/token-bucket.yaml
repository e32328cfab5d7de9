# A token bucket: allows bursts of 50 requests and an average of 10 per second.

listen: 0.0.0.0:8080

# Also send the older X-RateLimit-* headers.
headers: both

upstreams:
  api:
    servers: [http://127.0.0.1:3000]

routes:
  - name: api
    match: { path: /api/* }
    upstream: api
    limits: [per-client]

limits:
  per-client:
    key: ip
    algorithm: token-bucket
    rate: 10/1s
    # Enough for a page that loads 40 files at the same time.
    burst: 50
    overrides:
      # A nightly import has the same average rate, but may send larger bursts.
      - { key: 10.1.0.0/16, burst: 500 }
