--[[
Reads how many keys this server has evicted since it started, of all its users.

KEYS[1]  any key of the server. It is not read, and only selects the node or the shard.

ARGV     none

Reply    the number of keys, or 0 if INFO is not permitted
]]
local info = redis.pcall('INFO', 'stats')
if type(info) ~= 'string' then
  return 0
end
return tonumber(string.match(info, 'evicted_keys:(%d+)') or 0)
