--[[
Coordinates the instances after an outage of this server. Until all instances have sent the units
that they have allowed on their own, no instance knows how many units are left.

A recovery lasts as long as the longest duration that an instance has asked for. An instance that
has just started may take the fleet for small, and must not end the recovery for the others.

KEYS[1]  start of the last recovery by the server's time, in Unix ms; negative if the server had
         lost its data
KEYS[2]  duration of the recovery in progress in ms, if it is longer than ARGV[3]

ARGV[1]  duration of a recovery in ms, for the fleet that the instance knows
ARGV[2]  1 if the instance has allowed requests on its own, otherwise 0
ARGV[3]  shortest duration of a recovery in ms

Reply    [1] ms until the recovery ends, or 0 if there is no recovery
         [2] 1 if the server had lost its data, otherwise 0
         [3] duration of the whole recovery in ms
]]
--- @include "server_time"

local KEY_LIFETIME_MS = 30 * 24 * 60 * 60 * 1000

local recovery_key = KEYS[1]
local duration_key = KEYS[2]
local wanted_duration = tonumber(ARGV[1])
local has_allowed_requests = ARGV[2] == '1'
local shortest_duration = tonumber(ARGV[3])

local now = server_time()
local agreed_duration = tonumber(redis.call('GET', duration_key) or shortest_duration)
local duration = math.max(agreed_duration, wanted_duration)
local started_at = tonumber(redis.call('GET', recovery_key) or 0)
if started_at == 0 then
  -- Every instance calls this script when it starts, so the value was lost.
  started_at = -now
elseif has_allowed_requests and now - math.abs(started_at) >= duration then
  started_at = now
end
local ends_in = math.max(0, math.min(duration, math.abs(started_at) + duration - now))

-- `pcall` ignores the error of a read-only replica, after which the client would reconnect and run
-- this script again.
redis.pcall('SET', recovery_key, string.format('%d', started_at), 'PX', KEY_LIFETIME_MS)
if ends_in > 0 and duration > shortest_duration then
  redis.pcall('SET', duration_key, string.format('%d', duration), 'PX', ends_in)
end

local has_lost_data = started_at < 0
return { ends_in, has_lost_data and 1 or 0, duration }
