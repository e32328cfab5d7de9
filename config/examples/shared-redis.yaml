# All instances enforce one exact limit through a Redis that several teams share.

listen: 0.0.0.0:8080
admin: { listen: 0.0.0.0:9088, token: "${SLUICE_ADMIN_TOKEN}" }

redis:
  # For TLS, use rediss://. Keep the password in an environment variable.
  url: "${SLUICE_REDIS_URL}"
  # Keeps this team's Redis keys apart. Instances share a limit's counters if they use the same prefix and limit name.
  keyPrefix: team-orders
  # Maximum time that a request waits for Redis.
  timeout: 30ms

upstreams:
  orders:
    servers: [http://10.0.0.1:3000, http://10.0.0.2:3000]

routes:
  - name: write
    match: { path: /v1/orders/*, method: [POST, PUT, PATCH, DELETE] }
    upstream: orders
    limits: [writes, per-client]
  - name: read
    match: { path: /v1/* }
    upstream: orders
    limits: [per-client]

limits:
  per-client:
    key: ip
    rate: 1000/1m
    # If Redis fails, each instance enforces its share of the limit.
    onFailure: local
  writes:
    key: header:x-tenant|ip
    rate: 100/1m
    # If Redis fails, respond with 503 rather than risk exceeding the limit.
    onFailure: deny
