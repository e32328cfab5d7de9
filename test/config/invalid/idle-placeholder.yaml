# expect: 8:31: {customerTeam} can never have a value: Sluice cannot tell which part of a request identifies a customer (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
# expect: 10:22: {customerId} has no value in responseHeaders (move it to requestHeaders)
upstreams:
  api: { servers: [http://127.0.0.1:3000] }
routes:
  - upstream: api
    requestHeaders:
      set: { X-Customer-Team: "{customerTeam}" }
    responseHeaders:
      set: { X-Seen: "{customerId}" }
