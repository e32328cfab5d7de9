# expect: 9:9: warning: this alternative route is never used while limit "calm" is in shadow mode (set mode: enforce to use it)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits:
      - limit: calm
        otherwise: { respond: { body: Busy } }
limits:
  calm: { key: global, rate: 50/1s, mode: shadow }
