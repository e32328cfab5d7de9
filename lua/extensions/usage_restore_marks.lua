--[[
Merges what a backup knows about the completeness of usage. The earlier time always wins.

KEYS[1]  sorted set of losses, see usage_watch.lua
KEYS[2]  time since which this Redis holds usage

ARGV[1]  time since which the backup has usage, or 0 to leave KEYS[2] as it is
then for each loss:
         its member
         the time at which it was noticed

Reply    1
]]
local losses_key = KEYS[1]
local since_key = KEYS[2]
local since = tonumber(ARGV[1])

for at = 2, #ARGV, 2 do
  local stored_at = redis.call('ZSCORE', losses_key, ARGV[at])
  if not stored_at or tonumber(ARGV[at + 1]) < tonumber(stored_at) then
    redis.call('ZADD', losses_key, ARGV[at + 1], ARGV[at])
  end
end

local stored_since = tonumber(redis.call('GET', since_key) or 0)
if since > 0 and (stored_since == 0 or since < stored_since) then
  redis.call('SET', since_key, ARGV[1])
end
return 1
