# expect: 12:28: {customerPlan} can never have a value: no limit has plans (remove this header, or add plans to a limit)
customers: header:x-api-key
upstreams:
  api: { servers: [http://127.0.0.1:3000] }
routes:
  - upstream: api
    limits:
      - limit: per-client
        otherwise:
          upstream: api
          requestHeaders:
            set: { X-Plan: "{customerPlan}" }
limits:
  per-client: { key: ip, rate: 100/1m }
