--[[
Selects one process of the fleet to look after the stored usage for some time.

KEYS[1]  name of the selected process, with a TTL
KEYS[2]  sorted set of the sets that have usage, see usage_add.lua
KEYS[3]  sorted set of the sets that Sluice must delete, see usage_keep.lua

ARGV[1]  name of the process
ARGV[2]  for how many ms no other process is selected

Reply    1 if this process is selected; 0 if another process is, or if Redis has no usage
]]
local claim_key = KEYS[1]
local process = ARGV[1]

if redis.call('ZCARD', KEYS[2]) == 0 and redis.call('ZCARD', KEYS[3]) == 0 then
  return 0
end

local selected = redis.call('GET', claim_key)
if selected then
  return selected == process and 1 or 0
end

-- This removes nothing. A full Redis accepts this write, and then all other writes of the script.
redis.call('ZREMRANGEBYSCORE', KEYS[3], '-inf', 0)
redis.call('SET', claim_key, process, 'PX', ARGV[2])
return 1
