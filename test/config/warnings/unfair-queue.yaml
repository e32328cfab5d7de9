# expect: 8:61: warning: without the "fair" setting, one heavy client can fill this queue and delay all others (set what identifies a client, such as fair: ip, or write fair: none if this is intended)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app, intended, shared, rate] }
limits:
  app: { key: global, algorithm: concurrency, max: 8, wait: 5s }
  intended: { key: global, algorithm: concurrency, max: 8, wait: 5s, fair: none }
  shared: { key: global, algorithm: concurrency, max: 8, wait: 5s, fair: ip }
  rate: { key: global, rate: 50/1s, wait: 5s }
