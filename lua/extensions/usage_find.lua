--[[
Finds out which of some keys have usage.

KEYS   sorted sets of keys, see usage_add.lua and usage_adjust.lua

ARGV   the keys of a limit

Reply  a list with the keys that at least one set has
]]
local found = {}
for _, key_id in ipairs(ARGV) do
  for _, set in ipairs(KEYS) do
    if redis.call('ZSCORE', set, key_id) then
      found[#found + 1] = key_id
      break
    end
  end
end
return found
