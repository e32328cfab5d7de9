# expect: 14:11: warning: forward auth ignores this limit, because forward auth cannot see request bodies or responses (send these requests through Sluice, or add a limit that needs neither the body nor the response)
# expect: 15:23: warning: forward auth ignores this limit, because forward auth cannot see request bodies or responses (send these requests through Sluice, or add a limit that needs neither the body nor the response)
# expect: 16:45: warning: forward auth ignores this limit, because forward auth cannot see request bodies or responses (send these requests through Sluice, or add a limit that needs neither the body nor the response)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client, per-account, failures]
limits:
  per-client:
    key: ip
    rate: 100/1m
    cost: { response: bytes }
  per-account: { key: [ip, body:username], rate: 10/1m }
  failures: { key: ip, rate: 10/1m, charge: { status: 5xx } }
forwardAuth: {}
