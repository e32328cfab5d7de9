# expect: 8:48: warning: fair cannot tell clients apart: all requests of a key count as one client (name what differs between the clients of a key, or remove fair)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: ip, rate: 50/1s, wait: 5s, fair: ip }
