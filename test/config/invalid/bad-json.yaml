# expect: 13:13: the body is not valid JSON from character 27 (fix it, or set contentType: text/plain)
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
      body: '{"error": "rate_limited", retryAfter: {retryAfter}}'
