--[[
Raises entries of one set of usage by the values in a backup, and lists the set.

If the backup is separate from what was counted here, an entry is raised to the sum of both.
Otherwise, it is raised to the saved value. Neither exceeds the true count, and a repeat changes
nothing. See usage_restore_state.lua.

KEYS[1]  the set: the units, the estimates or the models of a period, see usage_add.lua
KEYS[2]  the units of that period
KEYS[3]  sorted set of the sets that have usage
KEYS[4]  sorted set of losses, see usage_watch.lua

ARGV[1]  the member of KEYS[3] that stands for the set
ARGV[2]  name of the period
ARGV[3]  until when the period is kept, in Unix ms
ARGV[4]  the time in Unix ms
ARGV[5]  the member that usage_restore_batches.lua has stored, or '' if the backup names no batches
ARGV[6]  when the backup was started, in Unix ms
ARGV[7]  1 if the period had ended by then, otherwise 0
then for each entry:
         its member
         its value

Reply    the most that the entries may lack together; -1 if the member ARGV[5] is missing
]]
--- @include "usage_restore_state"

local FIRST_ENTRY_ARGUMENT = 8

local set_key = KEYS[1]
local units_key = KEYS[2]
local period = {
  list_key = KEYS[3],
  losses_key = KEYS[4],
  name = ARGV[2],
  kept_until = ARGV[3],
  now = ARGV[4],
}
local backup_member = ARGV[5]
-- A period that had ended before the backup has no new units to keep, so it is spared the memory of
-- `process restored`. It has `process restore` instead.
local has_ended = ARGV[7] == '1'

local relation = backup_member == '' and OVERLAPPING or relation_to(units_key, backup_member)
if relation == 0 then
  return -1
end

-- usage_add.lua deletes the estimates and the models of a period whose set of units is empty.
list_set(units_key, period.name, period)
if backup_member == '' then
  redis.call('ZADD', units_key, 0, UNKNOWN_UNITS)
  note_source(units_key, tonumber(ARGV[6]))
end
list_set(set_key, ARGV[1], period)

-- Of two backups of the same set, one has all units of the other.
local has_several_sources = score_of(units_key, SOURCE) == SEVERAL

local dropped = 0
for at = FIRST_ENTRY_ARGUMENT, #ARGV, 2 do
  local member, saved = ARGV[at], tonumber(ARGV[at + 1])
  local stored, restored = count_of(set_key, member)
  local counted = stored - restored
  local added = relation == SEPARATE and counted or 0

  local missing = math.max(0, saved + added - stored)
  -- This also creates an entry with 0 units.
  redis.call('ZADD', set_key, stored + missing, member)
  if missing > 0 and not has_ended then
    redis.call('ZADD', set_key, restored + missing, 'process restored ' .. member)
  end

  local not_added = counted - added + (has_several_sources and restored or 0)
  dropped = dropped + math.min(saved, not_added)
end
return (relation == COVERED or has_ended) and 0 or dropped
