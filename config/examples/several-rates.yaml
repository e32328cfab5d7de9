# Several rates in one limit: a short window limits bursts, and a long window limits steady overuse.

listen: 0.0.0.0:8080

upstreams:
  search:
    servers: [http://127.0.0.1:3000]

routes:
  - name: search
    match: { path: /search/* }
    upstream: search
    # If one limit denies a request, the other limit is not charged.
    limits: [per-client, all-clients]

limits:
  per-client:
    key: ip
    rate: [20/1s, 300/1m, 5000/1h]
  all-clients:
    # One counter for all requests. Its rate is the capacity of the search engine.
    key: global
    rate: 2000/1s
