# expect: 7:5: route 1 has upstream and redirect (set only one of upstream, redirect, respond and usage)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    redirect: { to: https://example.com }
