# expect: 4:22: no customer can be known: records cannot name a customer by body:user (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
routes:
  - respond: {}
    requireCustomer: true
customers: body:user
