--[[
The limit of concurrent requests, as the counterpart of src/algorithms/concurrency.ts.
`policy.window` is the TTL of a permit in ms. The value in Redis is a sorted set of permits by the
end of their TTL, in Unix ms. Unlike a counter, the set is written immediately.

This block is part of `load_algorithm` in algorithms.lua, which documents the returned functions.
]]
if code == 'c' then
  -- A TTL that ends this much later than a new TTL was set by a wrong clock.
  local WRONG_CLOCK_MS = 3600000

  -- Removes the permits whose TTL has ended, and returns the number of the remaining permits. A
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

  -- Grants or renews a permit. Returns whether the permit is new.
  local function grant(key, policy, permit)
    local ttl_ms = policy.window
    local added = redis.call('ZADD', key, now + ttl_ms, permit)
    -- The key never expires earlier, because permits from before a reload may have longer TTLs.
    if redis.call('PTTL', key) < ttl_ms then
      redis.call('PEXPIRE', key, ttl_ms)
    end
    return added == 1
  end

  -- A request that already holds its permit is allowed. The reset is the length of a TTL, because
  -- nobody knows when a request ends.
  local function decide(i, policy, cost, permit, _, needs)
    local key = KEYS[i]
    local limit = policy.limit
    local ttl_ms = policy.window
    local held = held_permits(key)
    local found = held > 0 or nil
    if permit and found and redis.call('ZSCORE', key, permit) then
      return true, math.max(0, limit - held), 0, ttl_ms, permit, found
    end

    local needed = needs or 1
    if held + needed > limit then
      -- The parenthesis makes the bound exclusive.
      local too_late = string.format('(%d', now + ttl_ms + WRONG_CLOCK_MS)
      held = held - redis.call('ZREMRANGEBYSCORE', key, too_late, '+inf')
    end
    if held + needed <= limit then
      return true, limit - held - cost, 0, ttl_ms, permit, found
    end

    local retry_after = ttl_ms
    if needed <= limit then
      -- A retry succeeds when enough permits have expired. After the limit was lowered, that may
      -- be several permits.
      local rank = held + needed - 1 - limit
      local expires_at = redis.call('ZRANGE', key, rank, rank, 'WITHSCORES')[2]
      retry_after = expires_at - now
    end
    return false, math.max(0, limit - held), retry_after, ttl_ms, permit, found
  end

  local function charge(i, policy, permit)
    grant(KEYS[i], policy, permit)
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
    local is_new = grant(key, policy, permit)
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
