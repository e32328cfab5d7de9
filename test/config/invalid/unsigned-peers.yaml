# expect: 3:1: without peers.secret, any program on this machine can exempt clients from limits without the admin token (add secret: ${SLUICE_PEER_SECRET} to peers, with the same value on all instances)
admin: { tokens: { oncall: "${SLUICE_ADMIN_TOKEN}" } }
peers:
  listen: 127.0.0.1:7946
  discovery: { hosts: [127.0.0.1:7947] }
upstreams:
  api:
    servers: [http://127.0.0.1:3000]
routes:
  - upstream: api
