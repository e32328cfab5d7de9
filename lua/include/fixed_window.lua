--- @include "number_pair"
--[[
The fixed window, as the counterpart of src/algorithms/fixed-window.ts.

The state is { number of the window since the Unix epoch, units charged in that window }.
number_pair.lua stores it, and documents the rules.
]]
if code == 'f' then
  local MAX_COUNT = 9007199254740991 -- 2^53 - 1

  return number_pair('f', {
    decide = function(policy, state, cost, is_forced, needs)
      local limit = policy.limit
      local window = policy.window
      local index = math.floor(now / window)
      local count = 0
      if state then
        -- If the state is one window ahead, the clock was set back slightly, and that window
        -- continues. A state that is further ahead is invalid.
        local windows_ahead = state[1] - index
        if windows_ahead == 0 or windows_ahead == 1 then
          index = state[1]
          count = state[2]
        end
      end

      local free = limit - count
      local needed = needs or (cost > 0 and cost or 1)
      local allowed = is_forced or needed <= math.max(0, free)
      if allowed then
        count = math.min(count + cost, MAX_COUNT)
      end

      local ends_in = (index + 1) * window - now
      local reset = count > 0 and math.min(window, ends_in) or 0
      if allowed then
        return true, math.max(0, free - cost), 0, reset, { index, count }
      end
      local retry_after = needed > limit and window or ends_in
      return false, math.max(0, free), retry_after, reset
    end,

    refund = function(policy, state, cost, charged_at)
      local index = state[1]
      local count = state[2]
      if index ~= math.floor(charged_at / policy.window) then
        return state
      end
      return { index, math.max(0, count - cost) }
    end,

    ttl = function(policy, state, stored_state)
      local index = state[1]
      -- Keeping the TTL is faster than setting it.
      if stored_state and stored_state[1] == index then
        return nil
      end
      return (index + 1) * policy.window - now
    end,

    has_ended = function(policy, state)
      return (state[1] + 1) * policy.window <= now
    end,
  })
end
