--[[
Removes members from a sorted set: from the list of sets in usage_add.lua, or from one of the lists
of adjustments in usage_adjust.lua.

KEYS[1]  the sorted set

ARGV     the members

Reply    the number of members that it had
]]
return redis.call('ZREM', KEYS[1], unpack(ARGV))
