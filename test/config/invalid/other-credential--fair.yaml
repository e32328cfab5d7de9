# expect: 8:11: a customer can get extra shares of this limit: "fair" differs from the credential that identifies customers (use header:x-api-key, to match the customers setting)
customers: header:x-api-key
limits:
  capacity:
    key: global
    rate: 100/1m
    wait: 1s
    fair: header:authorization|header:x-api-key
routes:
  - { respond: {}, requireCustomer: true, limits: [capacity] }
