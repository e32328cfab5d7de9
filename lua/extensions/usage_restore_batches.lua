--[[
Prepares a period for the counts of a backup, by a page of the processes whose units it has.

It compares their batches with those that were counted here, which needs no clock. It also takes
over their numbers, so that a process which repeats its batches later skips those of the backup.
The result of the comparison therefore stays true. See usage_restore_state.lua.

KEYS[1]  the units of the period, see usage_add.lua
KEYS[2]  sorted set of the sets that have usage
KEYS[3]  sorted set of losses, see usage_watch.lua
KEYS[4]  the estimates of the period
KEYS[5]  its models

ARGV[1]  name of the period
ARGV[2]  until when the period is kept, in Unix ms
ARGV[3]  the time in Unix ms
ARGV[4]  the member with the result of the previous pages, or '' for the first page
ARGV[5]  the member for the result of this page and the previous ones
ARGV[6]  when the set in the backup was created
ARGV[7]  1 if the backup also has units of unknown processes, or the period had ended before it;
         otherwise 0
then for each process:
         its name
         a number that none of its batches in the backup exceeds

Reply    1, or -1 if the result of the previous pages is missing
]]
--- @include "usage_restore_state"

local FIRST_PROCESS_ARGUMENT = 8

local units_key = KEYS[1]
local period = {
  list_key = KEYS[2],
  losses_key = KEYS[3],
  name = ARGV[1],
  kept_until = ARGV[2],
  now = ARGV[3],
}

-- Returns how the batches of a process up to `saved` relate to those that were counted here.
local function take_over(process, saved)
  local last_member, after_member = 'process ' .. process, 'process after ' .. process
  local last, after = score_of(units_key, last_member), score_of(units_key, after_member)
  local has_counted = last ~= after

  if saved > last then
    redis.call('ZADD', units_key, saved, last_member)
    redis.call('ZADD', units_key, has_counted and SEVERAL or saved, after_member)
  end

  if not has_counted or saved <= after then
    return SEPARATE
  end
  return (after == 0 and saved <= last) and COVERED or OVERLAPPING
end

local relation = nil
if ARGV[4] ~= '' then
  relation = score_of(units_key, ARGV[4])
  if relation == 0 then
    return -1
  end
end

list_set(units_key, period.name, period)
if redis.call('ZCARD', units_key) == 0 then
  -- As in usage_add.lua: without the numbers of batches, the content of these sets is unknown.
  redis.call('DEL', KEYS[4])
  redis.call('DEL', KEYS[5])
  redis.call('ZADD', units_key, period.now, 'process set began')
end
note_source(units_key, tonumber(ARGV[6]))

if ARGV[7] == '1' then
  redis.call('ZADD', units_key, 0, UNKNOWN_UNITS)
  relation = OVERLAPPING
end

for at = FIRST_PROCESS_ARGUMENT, #ARGV, 2 do
  local of_process = take_over(ARGV[at], tonumber(ARGV[at + 1]))
  relation = (relation == nil or relation == of_process) and of_process or OVERLAPPING
end

redis.call('ZADD', units_key, relation or OVERLAPPING, ARGV[5])
return 1
