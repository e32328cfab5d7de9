--[[
Deletes one counter.

KEYS[1]  the counter

ARGV     none

Reply    1 if the counter existed, otherwise 0
]]
return redis.call('DEL', KEYS[1])
