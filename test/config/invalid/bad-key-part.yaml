# expect: 14:11: "x-api-key" is not a valid key part (did you mean "header:x-api-key"?)
# expect: 14:22: "headers:x-tenant" is not a valid key part (did you mean "header:x-tenant"?)
# expect: 14:42: "header:" is not a valid key part (use header:<name>)
# expect: 14:53: "ip|" has an empty alternative (use ip, asn, country, path, method, host, route, certificate, global, header:<name>, cookie:<name>, query:<name>, param:<name>, body:<field>, jwt:<claim>, customer:team, or a|b to fall back to b if a is missing)
# expect: 14:60: "route:orders" is not a valid key part (route cannot be followed by a name)
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
    limits: [per-client]
limits:
  per-client:
    key: [x-api-key, "headers:x-tenant", "header:", "ip|", route:orders]
    rate: 100/1m
