--- @include "number_pair"
-- Counterpart of src/algorithms/calendar-window.ts. State: end of the period in Unix ms, units
-- charged in it. `extra` is the end of the period for which the policy was created.
if code == 'm' then
  return number_pair('m', {
    decide = function(p, state, cost, is_forced)
      local limit, window = p.limit, p.window
      local ends, count = p.extra, 0
      -- Ignores states from a wrong clock.
      if state and state[1] > math.min(now, ends - 1) and state[1] <= now + 2 * window then
        ends, count = state[1], state[2]
      end
      local left = math.max(1, ends - now)
      local free = limit - count
      local allowed = is_forced or (cost > 0 and cost or 1) <= free
      if allowed then count = math.min(count + cost, 9007199254740991) end
      local reset = count > 0 and math.min(window, left) or 0
      if allowed then return true, math.max(0, free - cost), 0, reset, { ends, count } end
      return false, math.max(0, free), cost > limit and window or left, reset
    end,
    refund = function(p, state, cost, charged_at)
      if charged_at < p.extra - p.window or state[1] - p.extra > 0.9 * p.window then return state end
      return { state[1], math.max(0, state[2] - cost) }
    end,
    ttl = function(_, state, before)
      -- Keeping the TTL is faster than setting it.
      if before and before[1] == state[1] then return nil end
      return state[1] + 60000 - now
    end,
  })
end
