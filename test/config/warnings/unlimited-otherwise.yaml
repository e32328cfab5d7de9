# expect: 9:9: warning: this alternative route forwards denied requests, but has no limit of its own (add a limit to otherwise.limits, with a rate that the upstream can serve)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits:
      - limit: calm
        otherwise: { upstream: api }
limits:
  calm: { key: global, rate: 50/1s }
