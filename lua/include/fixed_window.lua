--- @include "number_pair"
-- Counterpart of src/algorithms/fixed-window.ts. State: number of the window since the epoch, units
-- charged in it.
if code == 'f' then
  return number_pair('f', {
    decide = function(p, state, cost, is_forced)
      local limit, window = p.limit, p.window
      local index, count = math.floor(now / window), 0
      if state then
        local ahead = state[1] - index
        -- If the state is one window ahead, the clock was set back slightly: continue that window.
        -- Further ahead, it is invalid.
        if ahead == 0 or ahead == 1 then index, count = state[1], state[2] end
      end
      local left = (index + 1) * window - now
      local free = limit - count
      local allowed = is_forced or (cost > 0 and cost or 1) <= free
      if allowed then count = math.min(count + cost, 9007199254740991) end
      local reset = count > 0 and math.min(window, left) or 0
      if allowed then return true, math.max(0, free - cost), 0, reset, { index, count } end
      return false, math.max(0, free), cost > limit and window or left, reset
    end,
    refund = function(p, state, cost, charged_at)
      if state[1] ~= math.floor(charged_at / p.window) then return state end
      return { state[1], math.max(0, state[2] - cost) }
    end,
    ttl = function(p, state, before)
      -- Keeping the TTL is faster than setting it.
      if before and before[1] == state[1] then return nil end
      return (state[1] + 1) * p.window - now
    end,
  })
end
