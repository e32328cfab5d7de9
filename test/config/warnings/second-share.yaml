# expect: 8:11: warning: a customer can get a second share of this limit: "fair" omits one of the credentials that identify customers (use header:x-api-key|header:authorization, to match the customers setting)
customers: header:x-api-key|header:authorization
limits:
  capacity:
    key: global
    rate: 100/1m
    wait: 1s
    fair: header:x-api-key
routes:
  - { respond: {}, requireCustomer: true, limits: [capacity] }
