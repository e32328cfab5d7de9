# expect: 6:20: asn requires geoip (add a MaxMind DB file: geoip: [GeoLite2-ASN.mmdb])
# expect: 6:44: country requires geoip (add a MaxMind DB file: geoip: [GeoLite2-Country.mmdb])
routes:
  - { respond: {}, limits: [networks] }
limits:
  networks: { key: asn, except: { country: DE }, rate: 100/1m }
