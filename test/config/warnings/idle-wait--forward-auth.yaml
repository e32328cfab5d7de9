# expect: 8:42: warning: forward auth never makes requests wait: it denies them immediately (wait applies only to requests that are sent through Sluice)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s }
forwardAuth: {}
