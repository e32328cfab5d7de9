--[[
Raises entries of one set of usage to the values in a backup, and lists the set.

KEYS[1]  the set: the units, the estimates or the models of a period, see usage_add.lua
KEYS[2]  the units of that period
KEYS[3]  sorted set of the sets that have usage
KEYS[4]  sorted set of losses, see usage_watch.lua

ARGV[1]  the member of KEYS[3] that stands for the set
ARGV[2]  name of the period
ARGV[3]  until when the period is kept, in Unix ms
ARGV[4]  the time in Unix ms
ARGV[5]  a member that stands for the restore among the processes
then for each entry:
         its member
         its value

Reply    1
]]
--- @include "mark_lost_usage"

local FIRST_ENTRY_ARGUMENT = 6

local set_key = KEYS[1]
local units_key = KEYS[2]
local periods_key = KEYS[3]
local losses_key = KEYS[4]
local period = ARGV[2]

-- A set that is listed and empty was evicted. The new entries must not hide that.
local function list_set(set, listed_as)
  if not redis.call('ZSCORE', periods_key, listed_as) then
    redis.call('ZADD', periods_key, ARGV[3], listed_as)
  elseif redis.call('ZCARD', set) == 0 then
    mark_lost_usage(losses_key, period, ARGV[4])
  end
end

-- usage_add.lua deletes the estimates and the models of a period whose set of units is empty.
list_set(units_key, period)
redis.call('ZADD', units_key, 0, ARGV[5])
list_set(set_key, ARGV[1])

for at = FIRST_ENTRY_ARGUMENT, #ARGV, 2 do
  local stored = redis.call('ZSCORE', set_key, ARGV[at])
  if not stored or tonumber(stored) < tonumber(ARGV[at + 1]) then
    redis.call('ZADD', set_key, ARGV[at + 1], ARGV[at])
  end
end
return 1
