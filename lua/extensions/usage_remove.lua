--[[
Removes members from a sorted set: from the list of sets in usage_add.lua, or from one of the lists
of adjustments in usage_adjust.lua.

KEYS[1]  the sorted set

ARGV     the members

Reply    nothing
]]
for _, member in ipairs(ARGV) do
  redis.call('ZREM', KEYS[1], member)
end
