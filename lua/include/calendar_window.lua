--- @include "number_pair"
--[[
The calendar window, as the counterpart of src/algorithms/calendar-window.ts. `policy.extra` is the
end of the period for which the policy was created, in Unix ms.

The state is { end of the period in Unix ms, units charged in that period }. number_pair.lua stores
it, and documents the rules.
]]
if code == 'm' then
  local MAX_COUNT = 9007199254740991 -- 2^53 - 1
  -- Months differ in length, so an end that is later by this share of a window is another period.
  local NEXT_PERIOD_SHARE = 0.9
  -- A counter outlives its period by this time.
  local GRACE_MS = 60000

  return number_pair('m', {
    decide = function(policy, state, cost, is_forced, needs)
      local limit = policy.limit
      local window = policy.window
      local ends_at = policy.extra
      local count = 0
      if state then
        local stored_end = state[1]
        local has_ended = stored_end <= math.min(now, ends_at - 1)
        local is_from_wrong_clock = stored_end > now + 2 * window
        -- A state without units follows a new calendar, as the invoice does, except at the end of
        -- a period. See calendar-window.ts.
        local is_binding = state[2] > 0 or ends_at <= now + GRACE_MS
        if is_binding and not has_ended and not is_from_wrong_clock then
          ends_at = stored_end
          count = state[2]
        end
      end

      local free = limit - count
      local needed = needs or (cost > 0 and cost or 1)
      local allowed = is_forced or needed <= math.max(0, free)
      if allowed then
        count = math.min(count + cost, MAX_COUNT)
      end

      local ends_in = math.max(1, ends_at - now)
      local reset = count > 0 and math.min(window, ends_in) or 0
      if allowed then
        return true, math.max(0, free - cost), 0, reset, { ends_at, count }
      end
      local retry_after = needed > limit and window or ends_in
      return false, math.max(0, free), retry_after, reset
    end,

    refund = function(policy, state, cost, charged_at)
      local stored_end = state[1]
      local count = state[2]
      local was_charged_earlier = charged_at < policy.extra - policy.window
      local is_later_period = stored_end - policy.extra > NEXT_PERIOD_SHARE * policy.window
      if was_charged_earlier or is_later_period then
        return state
      end
      return { stored_end, math.max(0, count - cost) }
    end,

    ttl = function(_, state, stored_state)
      local ends_at = state[1]
      -- Keeping the TTL is faster than setting it.
      if stored_state and stored_state[1] == ends_at then
        return nil
      end
      return ends_at + GRACE_MS - now
    end,

    has_ended = function(_, state)
      return state[1] <= now
    end,
  })
end
