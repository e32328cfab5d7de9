# expect: 6:5: forward auth cannot see request bodies, so this limit would deny either all requests or none (remove the condition on the body, or use an instance without forwardAuth)
forwardAuth: { listen: 127.0.0.1:9000 }
routes: [{ respond: {}, limits: [models] }]
limits:
  models:
    deny: true
    except: { body:model: small }
