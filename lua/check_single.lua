--[[
Decides the most common batch in about half the time of check.lua: each request has a single check
of one unit, and all checks have the same sliding-window policy.

The main loop repeats the common cases of include/sliding_window.lua without creating functions or
a table per counter. It leaves all other cases to the complete algorithm.

KEYS     the counter of each check, in order

ARGV[1]  limit
ARGV[2]  window in ms
ARGV[3]  number of buckets

Reply    the server's time in Unix ms
         then for each check:
           if it is allowed: the remaining units, plus NEW_COUNTER if the counter is new
           if it is denied:  the ms until a retry, as a negative number
         then for each denied check: reset in ms
]]
--- @include "server_time"
--- @include "sliding_window_format"

local NEW_COUNTER = 4503599627370496 -- 2^52
local UNDECIDED = -1
-- The index of a value that was reset or is invalid. The loop skips an index in the future.
local OTHER_FORMAT = 281474976710656 -- 2^48

-- These functions are locals, because looking them up in their tables is slow.
local pack = struct.pack
local unpack_from = struct.unpack
local byte_at = string.byte

-- Arithmetic converts strings to numbers faster than tonumber.
local limit = ARGV[1] + 0
local window = ARGV[2] + 0
local buckets = ARGV[3] + 0

local now = server_time()
local bucket_ms = math.ceil(window / (buckets - 1))
local bucket_now = math.floor(now / bucket_ms)
local reply = { now }

-- `current` and `older` of the counters that this call has charged, by key.
local current_by_key = {}
local older_by_key = {}
-- The checks that are left for the complete algorithm. Most calls have none.
local undecided_positions
local undecided_keys

for i, value in ipairs(redis.call('MGET', unpack(KEYS))) do
  local key = KEYS[i]
  local remaining = UNDECIDED

  -- A missing value is treated like a value whose units have all expired.
  local index = bucket_now - buckets
  local older = 0
  local current = 0
  if current_by_key[key] then
    index = bucket_now
    older = older_by_key[key]
    current = current_by_key[key]
  elseif value then
    if byte_at(value) == TAG and #value >= HEADER_BYTES and #value % ENTRY_BYTES == 0 then
      index, older, current = unpack_from(NUMBERS_FORMAT, value, NUMBERS_POSITION)
    else
      index = OTHER_FORMAT
    end
  end

  if index == bucket_now then
    -- The bucket has begun already, so only `current` changes.
    remaining = limit - older - current - 1
    if remaining >= 0 then
      current_by_key[key] = current + 1
      older_by_key[key] = older
      redis.call('SETRANGE', key, CURRENT_OFFSET, pack(UNITS_FORMAT, current + 1))
    end
  elseif index < bucket_now then
    -- A bucket begins: expired entries are dropped, and the stored bucket becomes an entry.
    local found = index > bucket_now - buckets
    local entries = ''
    if found then
      local at = FIRST_ENTRY_POSITION
      while at < #value and (bucket_now - byte_at(value, at)) % BUCKET_MODULUS >= buckets do
        older = older - unpack_from(UNITS_FORMAT, value, at + 1)
        at = at + ENTRY_BYTES
      end
      older = (older > 0 and older or 0) + current
      entries = string.sub(value, at)
      if current > 0 then
        entries = entries .. pack(ENTRY_FORMAT, index % BUCKET_MODULUS, current)
      end
    else
      older = 0
    end

    remaining = limit - older - 1
    if remaining >= 0 then
      -- A lap is a run of `buckets` buckets. The sum and the TTL are renewed once per lap.
      local is_new_lap = not found or bucket_now % buckets < index % buckets
      if is_new_lap then
        older = 0
        for at = 1, #entries, ENTRY_BYTES do
          older = older + unpack_from(UNITS_FORMAT, entries, at + 1)
        end
      end
      current_by_key[key] = 1
      older_by_key[key] = older

      local next_value = pack(HEADER_FORMAT, TAG, bucket_now, older, 1) .. entries
      if is_new_lap then
        local lap_start = bucket_now - bucket_now % buckets
        redis.call('SET', key, next_value, 'PX', (lap_start + 2 * buckets) * bucket_ms - now)
      else
        redis.call('SET', key, next_value, 'KEEPTTL')
      end
      if not found then
        remaining = remaining + NEW_COUNTER
      end
    end
  end

  reply[i + 1] = remaining
  if remaining < 0 then
    if not undecided_positions then
      undecided_positions = {}
      undecided_keys = {}
    end
    undecided_positions[#undecided_positions + 1] = i
    undecided_keys[#undecided_positions] = key
  end
end

-- The counters of the undecided checks have no units left or another format, or the clock was set
-- back. The loop above has not charged such a counter after its undecided check.
if undecided_positions then
  -- The algorithm finds its counters in KEYS.
  local KEYS = undecided_keys
  --- @include "algorithms"
  local algorithm = load_algorithm('s', now)
  local policy = { limit = limit, window = window, extra = buckets }

  for i, position in ipairs(undecided_positions) do
    local allowed, remaining, retry_after, reset, next_state, found = algorithm.decide(i, policy, 1)
    if allowed then
      algorithm.charge(i, policy, next_state, 1)
      reply[position + 1] = found and remaining or remaining + NEW_COUNTER
    else
      reply[position + 1] = -retry_after
      reply[#reply + 1] = reset
    end
  end
  algorithm.write()
end
return reply
