--- @include "number_pair"
--[[
The token bucket, as the counterpart of src/algorithms/token-bucket.ts. `policy.extra` is the burst.

The state is { level, time of that level in Unix ms }. The level is measured in units times the
window in ms, so that the refill per millisecond is an integer: the limit. number_pair.lua stores
the state, and documents the rules.
]]
if code == 't' then
  -- Forced charges can take the level this far below a full bucket, where it is still exact.
  local MAX_DEFICIT = 4503599627370496 -- 2^52

  return number_pair('t', {
    decide = function(policy, state, cost, is_forced, needs)
      local limit = policy.limit
      local window = policy.window
      local burst = policy.extra
      local full = burst * window

      local level = full
      local level_at = now
      -- A state that is more than one window ahead is invalid.
      if state and state[2] - now <= window then
        local stored_at = state[2]
        level = state[1]
        if stored_at > now then
          -- The clock was set back. The refill pauses until the clock has caught up.
          level_at = stored_at
        else
          level = level + (now - stored_at) * limit
        end
        if level > full then
          level = full
        end
      end

      local needed = needs or (cost > 0 and cost or 1)
      local allowed = is_forced or needed * window <= level
      if allowed then
        level = level - cost * window
      end
      level = math.max(level, math.min(0, full - MAX_DEFICIT))

      local remaining = math.max(0, math.floor(level / window))
      local reset = 0
      if level < full then
        reset = math.ceil((full - level) / limit) + level_at - now
      end
      if allowed then
        return true, remaining, 0, reset, { level, level_at }
      end

      local retry_after = window
      if needed <= burst then
        retry_after = math.ceil((needed * window - level) / limit) + level_at - now
      end
      return false, remaining, retry_after, reset
    end,

    refund = function(policy, state, cost, charged_at)
      local level = state[1]
      local level_at = state[2]
      local elapsed = level_at - charged_at
      -- A state that is older than the charge does not contain the charge.
      if elapsed < 0 then
        return state
      end

      local not_yet_refilled = cost * policy.window - elapsed * policy.limit
      if not_yet_refilled <= 0 then
        return state
      end
      local full = policy.extra * policy.window
      return { math.min(full, level + not_yet_refilled), level_at }
    end,

    ttl = function(policy, state)
      local level = state[1]
      local level_at = state[2]
      local full = policy.extra * policy.window
      return math.ceil((full - level) / policy.limit) + level_at - now
    end,
  })
end
