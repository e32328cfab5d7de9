--[[
Writes, reads or deletes a marker. Proxies send a script to the shard of its first key, so reading
the marker behind another key shows whether both keys are on the same server.

KEYS     any key that selects the shard, which may be left out, and then the marker

ARGV[1]  'write', 'read' or 'delete'

Reply    1 if the marker was written or found, otherwise 0
]]
local MARKER_LIFETIME_MS = 60 * 1000

local marker = KEYS[#KEYS]
local operation = ARGV[1]

if operation == 'write' then
  -- `pcall` ignores the error of a read-only replica, after which the client would reconnect and
  -- run this script again.
  redis.pcall('SET', marker, 1, 'PX', MARKER_LIFETIME_MS)
end

if not redis.call('GET', marker) then
  return 0
end

if operation == 'delete' then
  redis.pcall('DEL', marker)
end
return 1
