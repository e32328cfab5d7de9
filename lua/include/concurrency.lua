--[[
The limit of concurrent requests, as the counterpart of src/algorithms/concurrency.ts.
`policy.window` is the lease of a permit in ms. The value in Redis is a sorted set of permits by the
end of their lease, in Unix ms. Unlike a counter, the set is written immediately.

This block is part of `load_algorithm` in algorithms.lua, which documents the returned functions.
]]
if code == 'c' then
  -- A lease that ends this much later than a new lease was granted by a wrong clock.
  local WRONG_CLOCK_MS = 3600000

  -- Removes the permits whose lease has ended, and returns the number of the remaining permits. A
  -- key of another type is corrupt and counts as empty.
  local function held_permits(key)
    local removed = redis.pcall('ZREMRANGEBYSCORE', key, '-inf', now)
    if type(removed) == 'table' then
      if not string.find(removed.err, 'WRONGTYPE', 1, true) then
        error(removed.err)
      end
      redis.call('DEL', key)
      return 0
    end
    return redis.call('ZCARD', key)
  end

  -- Grants or renews the lease of a permit. Returns whether the permit is new.
  local function grant_lease(key, policy, permit)
    local lease_ms = policy.window
    local added = redis.call('ZADD', key, now + lease_ms, permit)
    -- The TTL never gets shorter, because permits from before a reload may have longer leases.
    if redis.call('PTTL', key) < lease_ms then
      redis.call('PEXPIRE', key, lease_ms)
    end
    return added == 1
  end

  -- A request that already holds its permit is allowed. The reset is the length of a lease, because
  -- nobody knows when a request ends.
  local function decide(i, policy, cost, permit, _, needs)
    local key = KEYS[i]
    local limit = policy.limit
    local lease_ms = policy.window
    local held = held_permits(key)
    local found = held > 0 or nil
    if permit and found and redis.call('ZSCORE', key, permit) then
      return true, math.max(0, limit - held), 0, lease_ms, permit, found
    end

    local needed = needs or 1
    if held + needed > limit then
      -- The parenthesis makes the bound exclusive.
      local too_late = string.format('(%d', now + lease_ms + WRONG_CLOCK_MS)
      held = held - redis.call('ZREMRANGEBYSCORE', key, too_late, '+inf')
    end
    if held + needed <= limit then
      return true, limit - held - cost, 0, lease_ms, permit, found
    end

    local retry_after = lease_ms
    if needed <= limit then
      -- A retry succeeds when enough leases have ended. After the limit was lowered, that may take
      -- several leases.
      local rank = held + needed - 1 - limit
      local lease_end = redis.call('ZRANGE', key, rank, rank, 'WITHSCORES')[2]
      retry_after = lease_end - now
    end
    return false, math.max(0, limit - held), retry_after, lease_ms, permit, found
  end

  local function charge(i, policy, permit)
    grant_lease(KEYS[i], policy, permit)
  end

  local function release(i, permit)
    local key = KEYS[i]
    return held_permits(key) > 0 and redis.call('ZREM', key, permit) == 1
  end

  -- A permit that has expired, or that Redis has lost, is registered again even above the limit,
  -- because its request is still running.
  local function renew(i, policy, permit)
    local key = KEYS[i]
    held_permits(key)
    local is_new = grant_lease(key, policy, permit)
    return not is_new
  end

  return {
    has_permits = true,
    decide = decide,
    charge = charge,
    release = release,
    renew = renew,
  }
end
