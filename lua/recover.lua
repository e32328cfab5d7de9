--[[
Coordinates the instances after an outage of this server. Until all instances have sent the units
that they have allowed on their own, no instance knows how many units are left.

KEYS[1]  start of the last recovery by the server's time, in Unix ms; negative if the server had
         lost its data

ARGV[1]  duration of a recovery in ms
ARGV[2]  1 if the instance has allowed requests on its own, otherwise 0

Reply    [1] ms until the recovery ends, or 0 if there is no recovery
         [2] 1 if the server had lost its data, otherwise 0
]]
--- @include "server_time"

local KEY_LIFETIME_MS = 30 * 24 * 60 * 60 * 1000

local recovery_key = KEYS[1]
local duration = tonumber(ARGV[1])
local has_allowed_requests = ARGV[2] == '1'

local now = server_time()
local started_at = tonumber(redis.call('GET', recovery_key) or 0)
if started_at == 0 then
  -- Every instance calls this script when it starts, so the value was lost.
  started_at = -now
elseif has_allowed_requests and now - math.abs(started_at) >= duration then
  started_at = now
end

-- `pcall` ignores the error of a read-only replica, after which the client would reconnect and run
-- this script again.
redis.pcall('SET', recovery_key, string.format('%d', started_at), 'PX', KEY_LIFETIME_MS)

local ends_in = math.abs(started_at) + duration - now
local has_lost_data = started_at < 0
return { math.max(0, math.min(duration, ends_in)), has_lost_data and 1 or 0 }
