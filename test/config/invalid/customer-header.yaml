# expect: 14:9: X_Token cannot contain {customerId}: Sluice identifies customers by it (use a header that has no other purpose, such as X-Customer-Team)
# expect: 15:9: Authorization cannot contain {customerId}: clients send their credentials in it (use a header that has no other purpose, such as X-Customer-Team)
# expect: 16:9: Host cannot contain {customerTeam}: it has another meaning in HTTP (use a header that has no other purpose, such as X-Customer-Team)
# expect: 17:9: X-Tenant cannot contain {customerTeam}: the limit "per-tenant" reads the value that the client sends (use a header that has no other purpose, such as X-Customer-Team)
# expect: 18:9: X-Units cannot contain {customerTeam}: the limit "per-tenant" reads its cost from it (use a header that has no other purpose, such as X-Customer-Team)
customers: header:x-token
upstreams:
  api: { servers: [http://127.0.0.1:3000] }
routes:
  - upstream: api
    limits: [per-tenant]
    requestHeaders:
      set:
        X_Token: "{customerId}"
        Authorization: "Customer {customerId}"
        Host: "{customerTeam}.internal"
        X-Tenant: "{customerTeam}"
        X-Units: "{customerTeam}"
        X-Forwarded-User: "{customerTeam}"
limits:
  per-tenant: { key: header:x-tenant, rate: 100/1m, cost: { request: header:x-units } }
