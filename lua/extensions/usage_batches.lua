--[[
Reads the members about processes and restores from a page of the units of a period. See
usage_restore_state.lua.

KEYS[1]  the units of the period, see usage_add.lua

ARGV[1]  the cursor of the scan, which begins with "0"

Reply    [1] the cursor for the next page, or "0" after the last page
         [2] a list with the member and the score of each such entry, except `process restored`
]]
-- A page of this size takes about a millisecond.
local PAGE = 1000

local reply = redis.call('ZSCAN', KEYS[1], ARGV[1], 'COUNT', PAGE)
local page = reply[2]

local found = {}
for at = 1, #page, 2 do
  local member = page[at]
  if string.sub(member, 1, 8) == 'process ' and string.sub(member, 9, 17) ~= 'restored ' then
    found[#found + 1] = { member, page[at + 1] }
  end
end
return { reply[1], found }
