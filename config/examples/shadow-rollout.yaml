# A new limit in shadow mode: it counts and reports, but does not throttle any requests.
#
# Watch sluice_decisions_total{result="shadow_denied"} for a week, then delete the line `mode: shadow`.

listen: 0.0.0.0:8080

upstreams:
  api:
    servers: [http://127.0.0.1:3000]

routes:
  - name: api
    upstream: api
    limits: [per-client, per-client-new]

limits:
  # The current limit.
  per-client:
    key: ip
    rate: 1000/1m
  # The new limit, which will replace per-client.
  per-client-new:
    key: header:x-api-key|ip
    rate: 300/1m
    mode: shadow
