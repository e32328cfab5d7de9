--[[
Merges the breakdowns of some keys in a backup, before usage_restore.lua raises their totals.

A saved breakdown is added once, if the backup is separate from what was counted here. Otherwise,
the key keeps one of the two breakdowns whole, because a mix could exceed its total. See
usage_breakdown.lua and usage_restore_state.lua.

KEYS[1]  the units of the period, see usage_add.lua
then for each key:
         its breakdown

ARGV[1]  the member that usage_restore_batches.lua has stored
ARGV[2]  for how many ms the period is kept
then for each key:
         its ID
         the number of its members
         each member and its score

Reply    1; 0 if Redis has no room for breakdowns; -1 if the member ARGV[1] is missing
]]
--- @include "usage_breakdown"
--- @include "usage_restore_state"

-- Shows that a breakdown has units of a backup. Readers skip this member.
local RESTORED = 'restored'

local units_key = KEYS[1]

local relation = relation_to(units_key, ARGV[1])
if relation == 0 then
  return -1
end
if not has_room_for_breakdowns() then
  return 0
end

-- Returns the units of all days, given members and scores between two positions of a list.
local function units_in(list, first, last)
  local units = 0
  for at = first, last, 2 do
    if string.sub(list[at], 1, 4) == 'day ' then
      units = units + tonumber(list[at + 1])
    end
  end
  return units
end

-- Merges the members between two positions of ARGV.
local function merge(set, key_id, first, last)
  local entries = redis.call('ZRANGE', set, 0, -1, 'WITHSCORES')
  local explained, saved = units_in(entries, 1, #entries), units_in(ARGV, first, last)
  local total, restored = count_of(units_key, key_id)

  -- A breakdown that explains more than was counted here has outlived an evicted total.
  local is_only_counted = explained <= total - restored and not redis.call('ZSCORE', set, RESTORED)
  if relation ~= SEPARATE or not is_only_counted then
    local keeps_own_total = relation == OVERLAPPING and total > saved and explained > 0
    if saved <= explained or keeps_own_total then
      return
    end
    redis.call('DEL', set)
  end

  for at = first, last, 2 do
    redis.call('ZADD', set, 'INCR', ARGV[at + 1], ARGV[at])
  end
  redis.call('ZADD', set, 0, RESTORED)
  redis.call('PEXPIRE', set, ARGV[2])
end

note_breakdowns(units_key)
local at = 3
for n = 2, #KEYS do
  local last = at + 1 + 2 * tonumber(ARGV[at + 1])
  merge(KEYS[n], ARGV[at], at + 2, last)
  at = last + 1
end
return 1
