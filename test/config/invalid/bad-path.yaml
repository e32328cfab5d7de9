# expect: 9:20: the path "v1/*" must start with / (use /v1/*)
# expect: 12:20: the path "/a//b" is not normalized (use /a/b)
# expect: 14:20: the path "/files/*.png" has an unsupported pattern (use /files/*)
# expect: 16:20: the path "/café" has a character that must be percent-encoded (use /caf%C3%A9)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - match: { path: v1/* }
    upstream: api
    limits: [per-client]
  - match: { path: /a//b }
    upstream: api
  - match: { path: /files/*.png }
    upstream: api
  - match: { path: /café }
    upstream: api
limits:
  per-client:
    key: ip
    rate: 100/1m
