--[[
Decides the most common batch in about half the time of check.lua: each request has a single check of one unit, and all
have the same sliding-window policy.

KEYS   the counter of each check, in order
ARGV   limit, window in ms, number of buckets
Reply  the server's time in Unix ms
       for each check: remaining if it is allowed, plus 2^52 if the counter is new, -(retry after in ms) if it is denied
       for each denied check: reset in ms
]]
--- @include "server_time"

local now = server_time()
local pack, unpack_from, byte_at = struct.pack, struct.unpack, string.byte
local limit, buckets = ARGV[1] + 0, ARGV[3] + 0
local length = math.ceil(ARGV[2] / (buckets - 1))
local here = math.floor(now / length)
local reply = { now }
-- Units in the current bucket and in earlier ones, by counter.
local charged, earlier = {}, {}
-- Positions and counters of the checks that are left for the complete algorithm.
local left, left_keys

for i, value in ipairs(redis.call('MGET', unpack(KEYS))) do
  local key, remaining = KEYS[i], -1
  -- include/sliding_window.lua describes the value. `index` of a missing or invalid one: all its
  -- units have expired.
  local index, older, current = here - buckets, 0, 0
  if charged[key] then
    index, older, current = here, earlier[key], charged[key]
  elseif value and #value >= 15 and #value % 5 == 0 and byte_at(value) == 115 then
    index, older, current = unpack_from('>I6I4I4', value, 2)
  end
  if index == here then
    remaining = limit - older - current - 1
    if remaining >= 0 then
      charged[key], earlier[key] = current + 1, older
      -- Redis converts strings faster than numbers.
      redis.call('SETRANGE', key, '11', pack('>I4', current + 1))
    end
  elseif index < here then
    -- Begins a bucket, like `load` and `write` of the complete algorithm.
    local found, entries = index > here - buckets, ''
    local is_new_lap = not found or here % buckets < index % buckets
    if found then
      local first = 16
      while first < #value and (here - byte_at(value, first)) % 256 >= buckets do
        older = older - unpack_from('>I4', value, first + 1)
        first = first + 5
      end
      older = (older > 0 and older or 0) + current
      entries = string.sub(value, first) .. (current > 0 and pack('>BI4', index % 256, current) or '')
    else
      older = 0
    end
    remaining = limit - older - 1
    if remaining >= 0 then
      if is_new_lap then
        older = 0
        for at = 2, #entries, 5 do older = older + unpack_from('>I4', entries, at) end
      end
      charged[key], earlier[key] = 1, older
      local next_value = pack('>BI6I4I4', 115, here, older, 1) .. entries
      if is_new_lap then
        redis.call('SET', key, next_value, 'PX', (here - here % buckets + 2 * buckets) * length - now)
      else
        redis.call('SET', key, next_value, 'KEEPTTL')
      end
      if not found then remaining = remaining + 4503599627370496 end
    end
  end
  reply[i + 1] = remaining
  if remaining < 0 then
    if not left then left, left_keys = {}, {} end
    left[#left + 1] = i
    left_keys[#left] = key
  end
end

-- These counters have no units left, or the clock was set back. The loop has not charged them after
-- this check.
if left then
  local KEYS = left_keys
  --- @include "algorithms"
  local algorithm = load_algorithm('s', now)
  local policy = { limit = limit, window = ARGV[2] + 0, extra = buckets }
  for i, position in ipairs(left) do
    local allowed, remaining, retry_after, reset, next_state, found = algorithm.decide(i, policy, 1)
    if allowed then
      algorithm.charge(i, policy, next_state, 1)
      reply[position + 1] = found and remaining or remaining + 4503599627370496
    else
      reply[position + 1] = -retry_after
      reply[#reply + 1] = reset
    end
  end
  algorithm.write()
end
return reply
