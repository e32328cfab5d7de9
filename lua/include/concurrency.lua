--[[
Counterpart of src/algorithms/concurrency.ts. `window` is the lease of a permit in ms. The value in Redis is a sorted
set of permits by the end of their lease, Unix ms. Unlike counters, it is written immediately.
]]
if code == 'c' then
  -- Removes the permits whose lease has ended, and returns the number of the others. A key of
  -- another type is corrupt and counts as empty.
  local function held_permits(key)
    local dropped = redis.pcall('ZREMRANGEBYSCORE', key, '-inf', now)
    if type(dropped) == 'table' then
      if not string.find(dropped.err, 'WRONGTYPE', 1, true) then error(dropped.err) end
      redis.call('DEL', key)
      return 0
    end
    return redis.call('ZCARD', key)
  end

  -- Grants or renews the lease of `permit`. -> whether it is new
  local function lease(key, p, permit)
    local added = redis.call('ZADD', key, now + p.window, permit)
    -- Never shortens the TTL, because permits from before a reload may have longer leases.
    if redis.call('PTTL', key) < p.window then redis.call('PEXPIRE', key, p.window) end
    return added == 1
  end

  return {
    has_permits = true,

    -- Allows a request that already holds its permit. `reset` is the lease, because the end of a
    -- request is unknown.
    decide = function(i, p, cost, permit)
      local key, limit = KEYS[i], p.limit
      local held = held_permits(key)
      local found = held > 0 or nil
      if permit and found and redis.call('ZSCORE', key, permit) then
        return true, math.max(0, limit - held), 0, p.window, permit, found
      end
      if held >= limit then
        -- Remove leases that end an hour later than a new one, because they were granted by a wrong
        -- clock.
        local bogus = string.format('(%d', now + p.window + 3600000)
        held = held - redis.call('ZREMRANGEBYSCORE', key, bogus, '+inf')
      end
      if held + cost <= limit then return true, limit - held - cost, 0, p.window, permit, found end
      if limit == 0 then return false, 0, p.window, p.window, permit, found end
      -- Retry when enough leases have ended; after the limit was lowered, that may be more than
      -- one.
      local nth = held - limit
      return false, 0, redis.call('ZRANGE', key, nth, nth, 'WITHSCORES')[2] - now, p.window, permit, found
    end,

    charge = function(i, p, permit) lease(KEYS[i], p, permit) end,

    -- -> whether the permit was held
    release = function(i, permit) return held_permits(KEYS[i]) > 0 and redis.call('ZREM', KEYS[i], permit) == 1 end,

    -- Renews the lease of a request in flight. Registers the permit again if it has expired or
    -- Redis has lost it, even above the limit, because the request is still running. -> whether the
    -- permit was held
    renew = function(i, p, permit)
      held_permits(KEYS[i])
      return not lease(KEYS[i], p, permit)
    end,
  }
end
