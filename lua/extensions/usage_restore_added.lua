--[[
Reads the units of some keys that were counted here, and that a backup provably lacks. See
usage_restore_state.lua.

KEYS[1]  the units of a period, see usage_add.lua

ARGV[1]  the member that usage_restore_batches.lua has stored
then the IDs of the keys

Reply    a list with the units of each key
]]
--- @include "usage_restore_state"

local is_separate = relation_to(KEYS[1], ARGV[1]) == SEPARATE

local reply = {}
for at = 2, #ARGV do
  local total, restored = count_of(KEYS[1], ARGV[at])
  reply[at - 1] = is_separate and total - restored or 0
end
return reply
