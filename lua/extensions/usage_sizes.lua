--[[
Finds out which sets of usage exist, and which should exist.

KEYS[1]  sorted set of the sets that have usage, see usage_add.lua
then the sets

ARGV     for each set, its member in KEYS[1]

Reply    for each set, a list with the number of its entries, and the time until which it should
         have entries, or 0
]]
local sets = {}
for at = 1, #ARGV do
  local expires_at = tonumber(redis.call('ZSCORE', KEYS[1], ARGV[at]) or 0)
  sets[at] = { redis.call('ZCARD', KEYS[at + 1]), expires_at }
end
return sets
