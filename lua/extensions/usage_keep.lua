--[[
Notes when sets of usage must be deleted, and removes the TTL that older versions give them.

The list of usage_add.lua cannot serve for the deletion: older versions remove its expired members,
and would leave the sets behind.

KEYS[1]  sorted set of the sets that Sluice must delete, by their expiry in Unix ms
then the sets

ARGV     for each set:
         its member in KEYS[1]
         its expiry

Reply    1
]]
--- @include "remove_ttl"

local expiries_key = KEYS[1]

-- This removes nothing. A full Redis accepts this write, and then all other writes of the script.
redis.call('ZREMRANGEBYSCORE', expiries_key, '-inf', 0)

for set = 1, #KEYS - 1 do
  redis.call('ZADD', expiries_key, ARGV[2 * set], ARGV[2 * set - 1])
  remove_ttl(KEYS[set + 1])
end
return 1
