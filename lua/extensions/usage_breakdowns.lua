--[[
Reads the breakdowns of some keys in one period, see usage_breakdown.lua. It also reads their totals
again, because traffic would otherwise let a breakdown exceed its total.

KEYS[1]  the units of the period, see usage_add.lua
KEYS[2]  its estimates
then for each key:
         its breakdown

ARGV     the IDs of the keys

Reply    for as many keys as one call can read, and at least for the first key, a list with its
         units, its estimated units, its estimated requests, and a list with the member and the
         score of each entry of its breakdown
]]
-- Reading this many members takes about a millisecond.
local MAX_MEMBERS = 1000

local units_key = KEYS[1]
local estimates_key = KEYS[2]

local reply = {}
local members = 0
for at, key_id in ipairs(ARGV) do
  local entries = redis.call('ZRANGE', KEYS[2 + at], 0, -1, 'WITHSCORES')
  reply[at] = {
    redis.call('ZSCORE', units_key, key_id) or 0,
    redis.call('ZSCORE', estimates_key, 'estimatedUnits ' .. key_id) or 0,
    redis.call('ZSCORE', estimates_key, 'estimatedRequests ' .. key_id) or 0,
    entries,
  }
  members = members + #entries / 2
  if members >= MAX_MEMBERS then
    break
  end
end
return reply
