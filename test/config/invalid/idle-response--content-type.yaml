# expect: 13:20: contentType has no effect without a body (add body, or remove it)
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
    response:
      contentType: text/plain
      headers: { X-Docs: https://example.com/limits }
