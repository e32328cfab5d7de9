# expect: 4:22: requireCustomer cannot recognize any customer: customers cannot be registered by body:user (set customers: header:authorization|header:x-api-key, or customers: jwt:sub)
routes:
  - respond: {}
    requireCustomer: true
customers: body:user
