# expect: 4:29: body has no effect with status 204 (remove it, or use another status)
routes:
  - match: { method: OPTIONS }
    respond: { status: 204, body: ok }
