--[[
Coordinates the instances after an outage of this server. Until all have sent the units that they have allowed on their
own, none knows how many are left.

KEYS   [1] start of the last recovery by the server's time, Unix ms; negative if the server had lost its data
ARGV   [1] duration of a recovery in ms  [2] 1 if the instance has allowed requests on its own, otherwise 0
Reply  ms until the recovery ends, 0 if there is none; 1 if the server had lost its data, otherwise 0
]]
--- @include "server_time"

local now, duration = server_time(), tonumber(ARGV[1])
local started = tonumber(redis.call('GET', KEYS[1]) or 0)
if started == 0 then
  -- Every instance calls this script when it starts, so the value was lost.
  started = -now
elseif ARGV[2] == '1' and now - math.abs(started) >= duration then
  started = now
end
-- Ignores the error of a read-only replica, after which the client would reconnect and run this
-- script again.
redis.pcall('SET', KEYS[1], string.format('%d', started), 'PX', 2592000000)
return { math.max(0, math.min(duration, math.abs(started) + duration - now)), started < 0 and 1 or 0 }
