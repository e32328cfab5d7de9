# expect: 9:44: warning: forward auth never sees a 429 from the upstream (follow applies only to requests that Sluice forwards to an upstream)
# expect: 9:44: warning: Envoy’s rate limit service never sees a 429 from the upstream (follow applies only to requests that Sluice forwards to an upstream)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, rate: 50/1s, follow: true }
redis: { url: redis://127.0.0.1:6379 }
rateLimitService: { xds: { server: 127.0.0.1:18000 } }
forwardAuth: {}
