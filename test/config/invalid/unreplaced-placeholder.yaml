# expect: 4:10: this value is a placeholder that has not been replaced (set the real value, or write ${NAME} in a configuration file; if this is the real value, put literal: in front of it)
upstreams: { api: { servers: [http://127.0.0.1:3000] } }
admin:
  token: $(SLUICE_ADMIN_TOKEN)
routes:
  - { upstream: api }
