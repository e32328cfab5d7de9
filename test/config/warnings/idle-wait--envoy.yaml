# expect: 8:42: warning: Envoy’s rate limit service never makes requests wait (wait applies only to requests that are sent through Sluice)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, wait: 5s }
redis: { url: redis://127.0.0.1:6379 }
rateLimitService: { xds: { server: 127.0.0.1:18000 } }
