--[[
Stores or reads the labels of expired customers. Like usage, they have no TTL.

KEYS     the label of each customer
then, to store them, the sorted set of what Sluice must delete, see usage_keep.lua

ARGV     none to read the labels. To store them:
ARGV[1]  their expiry in Unix ms
then for each customer:
         its label
         its member in the sorted set, `label <client>`

Reply    when reading, a list with each label, or '' for a customer without one
]]
local labels = {}
if #ARGV == 0 then
  for at = 1, #KEYS do
    labels[at] = redis.call('GET', KEYS[at]) or ''
  end
  return labels
end

local expiries_key = KEYS[#KEYS]
for at = 1, #KEYS - 1 do
  redis.call('ZADD', expiries_key, ARGV[1], ARGV[2 * at + 1])
  redis.call('SET', KEYS[at], ARGV[2 * at])
end
return labels
