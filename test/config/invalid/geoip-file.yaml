# expect: 3:9: "missing.mmdb" cannot be read: the file does not exist (use the path of an unpacked .mmdb file, relative to the configuration file)
# expect: 3:23: "geoip-file.yaml" cannot be read: it is not a complete MaxMind DB file (use the path of an unpacked .mmdb file, relative to the configuration file)
geoip: [missing.mmdb, geoip-file.yaml]
routes:
  - { respond: {}, limits: [networks] }
limits:
  networks: { key: asn, rate: 100/1m }
