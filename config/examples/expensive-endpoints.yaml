# Expensive endpoints: limits the number of requests in progress, and the total cost of queries.

listen: 0.0.0.0:8080

upstreams:
  reports:
    servers: [http://127.0.0.1:3000]
    # A report can take a long time to send its first byte.
    timeout: 2m
    # The application keeps working if a client gives up, so the report keeps its permits.
    abandonTimeout: 30s
  api:
    servers: [http://127.0.0.1:3001]
    # A client that gives up still pays the cost that the API reports.
    abandonTimeout: 30s

routes:
  - name: reports
    match: { path: /reports/*, method: POST }
    upstream: reports
    limits: [reports-at-once, all-reports-at-once]
  - name: query
    match: { path: /graphql, method: POST }
    upstream: api
    limits: [query-points]
  - name: rest
    upstream: api

limits:
  reports-at-once:
    key: header:x-tenant|ip
    algorithm: concurrency
    max: 2
    # If this instance crashes, its requests stop counting as in progress after this time.
    leaseTime: 5m
  all-reports-at-once:
    key: global
    algorithm: concurrency
    max: 20
    leaseTime: 5m
  query-points:
    key: ip
    # Expensive queries use more of the quota. The API reports their cost in this response header.
    cost: { response: header:x-query-cost }
    rate: 10000/1m
