# expect: 8:65: warning: if one client causes a 429 from the upstream, "follow" pauses all clients, even though "fair" is set (remove follow, unless you trust all clients that share a key)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app, batch] }
limits:
  app: { key: global, rate: 50/1s, wait: 10s, fair: ip, follow: true }
  batch: { key: global, rate: 50/1s, wait: 10s, fair: none, follow: true }
