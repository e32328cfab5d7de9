--[[
A breakdown explains the total of one key in one monthly period. It is a sorted set with the units
of the members `day <date> <plan>` and `customer <ID>`. A member for estimated units has `~` in
front, and one for estimated requests `#`. Redis packs a set only while its members are this short.

A breakdown may lack units, so it has a TTL, and its loss is not marked.
]]

-- A breakdown of this size gets no new customers, because it is read in one call.
local MAX_BREAKDOWN_MEMBERS = 1000
-- The rest of the memory is left to counters and totals.
local MAX_MEMORY_SHARE = 0.8

-- Without the permission for INFO, or without maxmemory, Redis always counts as having room.
local function has_room_for_breakdowns()
  local text = redis.pcall('INFO', 'memory')
  if type(text) ~= 'string' then
    return true
  end
  local used = tonumber(string.match(text, 'used_memory:(%d+)') or 0)
  local max = tonumber(string.match(text, 'maxmemory:(%d+)') or 0)
  return max == 0 or used <= max * MAX_MEMORY_SHARE
end

-- Notes in the units of a period that its keys may have breakdowns. Otherwise, a backup would have
-- to look for one for each key of each period.
local function note_breakdowns(units_key)
  redis.call('ZADD', units_key, 1, 'process set breakdowns')
end
