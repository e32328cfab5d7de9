--[[
Deletes a part of an expired set of usage. DEL would block Redis for a second on a huge set.

The caller has found the set expired by its own clock. The clock of Redis must agree, so that one
wrong clock cannot destroy usage.

KEYS[1]  the set, or a label of usage_labels.lua
KEYS[2]  sorted set of the sets that have usage, see usage_add.lua
KEYS[3]  sorted set of the sets that Sluice must delete, see usage_keep.lua

ARGV[1]  the member of KEYS[2] and KEYS[3] that stands for the set
ARGV[2]  the most entries to delete

Reply    1 if another call is needed, otherwise 0
]]
--- @include "server_time"

local set_key = KEYS[1]
local periods_key = KEYS[2]
local expiries_key = KEYS[3]
local listed_as = ARGV[1]

local expires_at = tonumber(redis.call('ZSCORE', expiries_key, listed_as) or 0)
if expires_at == 0 or expires_at > server_time() then
  return 0
end

if string.sub(listed_as, 1, 6) == 'label ' then
  redis.call('DEL', set_key)
end

redis.call('ZREM', periods_key, listed_as)
local members = redis.call('ZRANGE', set_key, 0, tonumber(ARGV[2]) - 1)
for at = 1, #members do
  redis.call('ZREM', set_key, members[at])
end
if redis.call('ZCARD', set_key) > 0 then
  return 1
end

redis.call('ZREM', expiries_key, listed_as)
return 0
