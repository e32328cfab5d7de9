# expect: 8:52: header:x-api-key is never used: ip is always present (put ip last)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s, fair: ip|header:x-api-key }
