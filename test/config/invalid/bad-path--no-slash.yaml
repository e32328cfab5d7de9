# expect: 7:20: the path "v2" must start with / (use /v2)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    replacePrefix: v2
