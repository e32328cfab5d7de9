# expect: 4:10: aliases expand to too many values (repeat less, or set overrides and customers with the admin API)
server:
  <<:
    - &a { headersTimeout: 1s }
    - &b { <<: [*a, *a, *a, *a, *a, *a, *a, *a, *a, *a] }
    - &c { <<: [*b, *b, *b, *b, *b, *b, *b, *b, *b, *b] }
    - &d { <<: [*c, *c, *c, *c, *c, *c, *c, *c, *c, *c] }
    - &e { <<: [*d, *d, *d, *d, *d, *d, *d, *d, *d, *d] }
    - &f { <<: [*e, *e, *e, *e, *e, *e, *e, *e, *e, *e] }
    - &g { <<: [*f, *f, *f, *f, *f, *f, *f, *f, *f, *f] }
    - &h { <<: [*g, *g, *g, *g, *g, *g, *g, *g, *g, *g] }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: ip
    rate: 100/1m
