--[[
number_pair(code, rules) -> functions of an algorithm whose state consists of two integers. The value in Redis is
`<code>:<first>:<second>`. Each call reads a key once, and writes it once if it was charged. A value in another format
counts as missing and is overwritten.

rules  decide(p, state, cost, is_forced)   as in algorithms.lua; state { first, second } or nil
       refund(p, state, cost, charged_at)  -> the state to keep
       ttl(p, state, before)               -> ms after which the state has no effect; nil keeps the TTL of `before`, the
                                           state that was read, which may be nil
States are never modified in place.
]]
local function number_pair(code, rules)
  local pattern = '^' .. code .. ':(-?%d+):(%d+)$'
  -- changed: the policy of each changed counter; false if it was only refunded
  local states, loaded, changed = {}, {}, {}

  local function state_of(key)
    local state = states[key]
    if state == nil then
      state = false
      local raw = redis.pcall('GET', key)
      if type(raw) == 'table' then
        -- A key of another type is corrupt. Other errors, such as a missing permission, must not
        -- look like an empty counter.
        if not string.find(raw.err, 'WRONGTYPE', 1, true) then error(raw.err) end
      elseif raw then
        local first, second = string.match(raw, pattern)
        if first then
          -- Arithmetic converts strings to numbers faster than tonumber.
          first, second = first + 0, second + 0
          if math.abs(first) < 9007199254740992 and second < 9007199254740992 then state = { first, second } end
        end
      end
      states[key], loaded[key] = state, state
    end
    return state or nil
  end

  local function charge(i, p, state)
    states[KEYS[i]] = state
    changed[KEYS[i]] = p
  end

  return {
    decide = function(i, p, cost, _, is_forced)
      local state = state_of(KEYS[i])
      local allowed, remaining, retry_after, reset, next_state = rules.decide(p, state, cost, is_forced)
      return allowed, remaining, retry_after, reset, next_state, state
    end,
    charge = charge,
    refund = function(i, p, cost, charged_at)
      local state = cost > 0 and state_of(KEYS[i])
      if state then
        states[KEYS[i]] = rules.refund(p, state, cost, charged_at)
        changed[KEYS[i]] = changed[KEYS[i]] or false
      end
      return state and true or false
    end,
    restore = function(i, p, numbers) charge(i, p, { numbers[1], numbers[2] }) end,
    write = function()
      for key, p in pairs(changed) do
        local state = states[key]
        -- %d is exact up to 2^63 on 64-bit servers; tostring would round from 15 digits on.
        local value = string.format('%s:%d:%d', code, state[1], state[2])
        -- A counter without units must not disappear at once: instances would take it for a loss of
        -- data.
        local ttl = p and rules.ttl(p, state, loaded[key] or nil)
        if ttl then
          redis.call('SET', key, value, 'PX', ttl > 1 and ttl or 1)
        else
          redis.call('SET', key, value, 'KEEPTTL')
        end
      end
    end,
  }
end
