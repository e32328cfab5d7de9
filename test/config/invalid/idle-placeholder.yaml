# expect: 7:31: {customerTeam} can never have a value: Sluice cannot tell which part of a request identifies a customer (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
upstreams:
  api: { servers: [http://127.0.0.1:3000] }
routes:
  - upstream: api
    requestHeaders:
      set: { X-Customer-Team: "{customerTeam}" }
