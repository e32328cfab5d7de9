# expect: 8:61: warning: shadow limits never wait (wait applies with mode: enforce)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: global, algorithm: concurrency, max: 8, wait: 5s, mode: shadow }
