# expect: 5:10: customers can evade this limit: its key differs from the credential that identifies them (use header:x-api-key, to match the customers setting)
customers: header:x-api-key
limits:
  budget:
    key: header:authorization|header:x-api-key
    rate: 100/1m
routes:
  - { respond: {}, requireCustomer: true, limits: [budget] }
