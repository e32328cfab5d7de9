--[[
Creates the functions of an algorithm (see algorithms.lua) whose state consists of two integers. The
value in Redis is `<code>:<first>:<second>`. A call reads each key once, and writes it once if it
has changed. A value in another format counts as missing and is overwritten.

A state is a list { first, second }, and is never modified in place. `rules` has these functions:

  decide(policy, state, cost, is_forced, needs)
    Returns allowed, remaining, retry_after, reset and next_state, as `decide` in algorithms.lua
    does. `state` is nil for a missing counter.

  refund(policy, state, cost, charged_at)
    Returns the state to keep.

  ttl(policy, state, stored_state)
    Returns the ms after which `state` has no effect, or nil to keep the TTL of the key.
    `stored_state` is the state that was read from Redis, which may be nil.

  has_ended(policy, state)
    Exists only for windows, whose state is { the window, its units }.
]]
local function number_pair(code, rules)
  local FIRST_INEXACT_INTEGER = 9007199254740992 -- 2^53
  local pattern = '^' .. code .. ':(-?%d+):(%d+)$'

  -- The present state and the state in Redis, by key. A missing counter has the state false.
  local states = {}
  local stored_states = {}
  -- The new TTL in ms of each changed counter, by key. A counter that keeps its TTL has false.
  local changed = {}
  -- The headers of the counters that were reset, by key.
  local resets = {}

  -- Returns the state of a counter, or nil if it is missing. Only the first use reads from Redis.
  local function state_of(key)
    local state = states[key]
    if state ~= nil then
      return state or nil
    end

    state = false
    local value = redis.pcall('GET', key)
    if type(value) == 'table' then
      -- A key of another type is corrupt. Other errors, such as a missing permission, must not look
      -- like an empty counter.
      if not string.find(value.err, 'WRONGTYPE', 1, true) then
        error(value.err)
      end
    elseif value then
      value, resets[key] = split_reset(value)
      local first, second = string.match(value, pattern)
      if first then
        -- Arithmetic converts strings to numbers faster than tonumber.
        first = first + 0
        second = second + 0
        if math.abs(first) < FIRST_INEXACT_INTEGER and second < FIRST_INEXACT_INTEGER then
          state = { first, second }
        end
      end
    end

    states[key] = state
    stored_states[key] = state
    return state or nil
  end

  local function decide(i, policy, cost, _, is_forced, needs)
    local state = state_of(KEYS[i])
    local allowed, remaining, retry_after, reset, next_state =
      rules.decide(policy, state, cost, is_forced, needs)
    local found = state or resets[KEYS[i]]
    return allowed, remaining, retry_after, reset, next_state, found
  end

  local function charge(i, policy, state)
    local key = KEYS[i]
    states[key] = state
    changed[key] = rules.ttl(policy, state, stored_states[key] or nil) or false
  end

  local function refund(i, policy, cost, charged_at)
    local key = KEYS[i]
    local state = cost > 0 and state_of(key)
    if not state then
      return false
    end
    states[key] = rules.refund(policy, state, cost, charged_at)
    -- A refund keeps the TTL. If a counter without units disappeared at once, instances would
    -- take that for a loss of data.
    changed[key] = changed[key] or false
    return true
  end

  local function remaining_in(policy, numbers)
    local has_ended = rules.has_ended and rules.has_ended(policy, numbers)
    local _, remaining = rules.decide(policy, not has_ended and numbers or nil, 0)
    return remaining
  end

  local function restore(i, policy, numbers)
    charge(i, policy, { numbers[1], numbers[2] })
  end

  local function add(i, policy, numbers)
    local IS_FORCED = true
    if not rules.has_ended(policy, numbers) then
      local _, _, _, _, next_state = decide(i, policy, numbers[2], nil, IS_FORCED)
      charge(i, policy, next_state)
    end
  end

  local function write()
    for key, ttl in pairs(changed) do
      local state = states[key]
      -- %d is exact up to 2^63 on 64-bit servers; tostring would round from 15 digits on.
      local value = string.format('%s:%d:%d', code, state[1], state[2])
      write_counter(key, value, ttl, resets[key], now)
    end
  end

  return {
    decide = decide,
    charge = charge,
    refund = refund,
    remaining_in = remaining_in,
    restore = restore,
    add = rules.has_ended and add,
    write = write,
  }
end
