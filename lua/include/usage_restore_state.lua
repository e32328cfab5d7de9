--[[
What the set of units of a period knows about restores. These members are in the same set as the
counts, so that no eviction or rollback can separate the two. Readers skip all members that begin
with `process `.

`process <name>`             the number of the last batch of a process that the set has
`process after <name>`       The batches up to this number were not counted here: they were lost or
                             restored. It is 0 if absent, and -1 if there are several such ranges.
`process restored <member>`  how much restores have added to a member; the rest was counted here.
                             The sets of estimates and of models have these members, too.
`process restore`            The set has restored units that the members above do not describe.
`process backup <time>`      how the backup of this time relates to what was counted here
`process set began`          when the set was created, which identifies it
`process set source`         `began` of the set whose backups were restored, or -1 for several sets
]]
--- @include "mark_lost_usage"

local UNKNOWN_UNITS = 'process restore'
local SOURCE = 'process set source'
local SEVERAL = -1

-- The backup has no batch that was counted here.
local SEPARATE = 1
-- Each batch of the backup was counted here.
local COVERED = 2
-- Neither can be proved.
local OVERLAPPING = 3

local function score_of(set, member)
  return tonumber(redis.call('ZSCORE', set, member) or 0)
end

-- Returns 0 unless usage_restore_batches.lua has compared the backup with the set.
local function relation_to(units_key, backup_member)
  local relation = score_of(units_key, backup_member)
  if relation == SEPARATE and redis.call('ZSCORE', units_key, UNKNOWN_UNITS) then
    return OVERLAPPING
  end
  return relation
end

-- Returns the score of a member, and the part of it that restores have added.
local function count_of(set, member)
  return score_of(set, member), score_of(set, 'process restored ' .. member)
end

local function note_source(units_key, source)
  local known = score_of(units_key, SOURCE)
  redis.call('ZADD', units_key, (known == 0 or known == source) and source or SEVERAL, SOURCE)
end

-- Call it before a set gets entries. A set that is listed and empty was evicted, which the new
-- entries must not hide.
local function list_set(set, listed_as, period)
  if not redis.call('ZSCORE', period.list_key, listed_as) then
    redis.call('ZADD', period.list_key, period.kept_until, listed_as)
  elseif redis.call('ZCARD', set) == 0 then
    mark_lost_usage(period.losses_key, period.name, period.now)
  end
end
