# The configuration of the `npm start` demo, with your own service as the upstream. Each client IP address may send
# ten requests per ten seconds.
#
#   npm run -s sluice -- run --config config/sluice.yaml
#   for i in $(seq 12); do curl -si http://127.0.0.1:8080/ | head -1; done
#
# `npm run -s sluice -- schema` prints the JSON Schema of this file. See config/examples/ for other use cases.

listen: 127.0.0.1:8080

# Health checks, metrics and the admin API. On loopback, no token is required.
admin: { listen: 127.0.0.1:9088 }

upstreams:
  upstream:
    # The service to protect.
    servers: [http://127.0.0.1:3000]

routes:
  - name: default
    upstream: upstream
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 10/10s
    # Counters are kept in memory. To share them between instances, add a redis block and set `sharing: redis`.
    sharing: local
