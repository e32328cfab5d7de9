# expect: 8:52: "none" cannot be combined with other key parts (remove none, or the other parts)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s, fair: [none, ip] }
