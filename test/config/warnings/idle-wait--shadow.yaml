# expect: 8:61: warning: a limit in shadow mode never makes requests wait (wait applies only with mode: enforce)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, algorithm: concurrency, max: 8, wait: 5s, mode: shadow }
