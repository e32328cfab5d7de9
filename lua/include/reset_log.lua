--[[
The log of resets, which announce_reset.lua writes. Its readers discard what they knew
about a counter before its reset. An instance that misses an entry cannot undo the reset, but is too
strict with that counter during an outage. Reading an entry twice has no effect.
]]
local MAX_LOGGED_RESETS = 10000

-- Returns the position of the entry with this rank, or 0 if there is none.
local function position_in_log(log_key, rank)
  return tonumber(redis.call('ZRANGE', log_key, rank, rank, 'WITHSCORES')[2] or 0)
end

--[[
Reads one page after the position `cursor`. A negative cursor starts at the end of the log.

Returns a list: the next cursor, 1 if entries may have been dropped unread and otherwise 0, and then
for each entry its counter and the time of its reset.
]]
local function read_reset_log(log_key, times_key, cursor)
  local PAGE_SIZE = 500

  local newest = position_in_log(log_key, -1)
  if cursor < 0 or cursor == newest then
    return { newest, 0 }
  end

  -- If the log has gone back in time, its positions may repeat, so it is read from its start.
  if cursor > newest then
    cursor = 0
  end

  -- Redis 6.0 has no ZRANGE by score, so the first unread rank is found by bisection.
  local length = redis.call('ZCARD', log_key)
  local first = 0
  local last = length
  while first < last do
    local middle = math.floor((first + last) / 2)
    if position_in_log(log_key, middle) <= cursor then
      first = middle + 1
    else
      last = middle
    end
  end

  local has_overflowed = first == 0 and length >= MAX_LOGGED_RESETS
  local page = { cursor, has_overflowed and 1 or 0 }
  local entries = redis.call('ZRANGE', log_key, first, first + PAGE_SIZE - 1, 'WITHSCORES')
  for at = 1, #entries, 2 do
    local counter = entries[at]
    page[1] = tonumber(entries[at + 1])
    page[#page + 1] = counter
    page[#page + 1] = tonumber(redis.call('ZSCORE', times_key, counter) or 0)
  end
  return page
end
