--[[
Reads a page of a sorted set, and looks its members up in other sorted sets.

KEYS[1]  the set to scan
then any number of sets in which to look up each member of the page

ARGV[1]  the cursor of the scan, which begins with "0"
ARGV[2]  number of entries of the page, which a scan meets only roughly. With 0, ARGV[1] is a member
         instead, and the page has only that member.
then for each set to look up:
         what its members have in front of the members of KEYS[1]

Reply    [1] the cursor for the next page, or "0" after the last page
         [2] the number of all entries of KEYS[1]
         [3] ID of the run of the server, or '' if INFO is not available
         [4] a list with the member and the score of each entry of the page
         [5] a list with three items for each member that another set has: the position of the
             entry in the page, the position of the set among the other sets, both from 0, and
             the score
]]
--- @include "server_run"

local scanned_key = KEYS[1]
local reply
if ARGV[2] == '0' then
  local score = redis.call('ZSCORE', scanned_key, ARGV[1])
  reply = { '0', score and { ARGV[1], score } or {} }
else
  reply = redis.call('ZSCAN', scanned_key, ARGV[1], 'COUNT', ARGV[2])
end
local page = reply[2]

local found = {}

local function look_up_page(set)
  local prefix = ARGV[set + 1]
  for at = 1, #page, 2 do
    local score = redis.call('ZSCORE', KEYS[set], prefix .. page[at])
    if score then
      found[#found + 1] = (at - 1) / 2
      found[#found + 1] = set - 2
      found[#found + 1] = score
    end
  end
end

for set = 2, #KEYS do
  if redis.call('ZCARD', KEYS[set]) > 0 then
    look_up_page(set)
  end
end

return { reply[1], redis.call('ZCARD', scanned_key), server_run().id, page, found }
