# expect: 9:9: warning: otherwise forwards the denied requests without a limit of its own (add limits to otherwise, with a rate that the upstream can serve)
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
