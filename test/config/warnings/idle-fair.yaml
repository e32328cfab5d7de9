# expect: 8:48: warning: "fair" cannot tell clients apart: its value is the same for all requests that share a key (use a value that differs between those clients, or remove "fair")
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - { upstream: api, limits: [app] }
limits:
  app: { key: ip, rate: 50/1s, wait: 5s, fair: ip }
