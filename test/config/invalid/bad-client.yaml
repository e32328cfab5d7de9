# expect: 3:22: this value does not identify a client (use an address, an address block, header:<name>=<value>, or jwt:<claim>=<value>)
# expect: 3:41: this value does not identify a client (use an address, an address block, header:<name>=<value>, or jwt:<claim>=<value>)
block: [203.0.113.7, "body:user=alice", "header:x-api-key="]
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
