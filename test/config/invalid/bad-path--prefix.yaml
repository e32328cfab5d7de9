# expect: 7:20: the path "/v2/*" must not have a * or { (remove it; the rest of the path is appended)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    replacePrefix: /v2/*
