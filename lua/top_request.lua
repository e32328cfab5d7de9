--[[
Requests the busiest keys of a limit from all instances, which receive the request with their next
heartbeat.

KEYS[1]  sorted set of the requested limits by the expiry of the request, in Unix ms
KEYS[2]  sorted set of instances by the end of their lease, in Unix ms

ARGV[1]  name of the limit
ARGV[2]  lifetime of the request in ms
ARGV[3]  maximum number of requested limits

Reply    the live instances
]]
--- @include "server_time"

local requests_key = KEYS[1]
local instances_key = KEYS[2]
local limit_name = ARGV[1]
local lifetime_ms = tonumber(ARGV[2])
local max_requests = tonumber(ARGV[3])

local now = server_time()
redis.call('ZREMRANGEBYSCORE', requests_key, '-inf', now)
redis.call('ZREMRANGEBYSCORE', instances_key, '-inf', now)

local is_requested = redis.call('ZSCORE', requests_key, limit_name)
if is_requested or redis.call('ZCARD', requests_key) < max_requests then
  redis.call('ZADD', requests_key, now + lifetime_ms, limit_name)
  redis.call('PEXPIRE', requests_key, lifetime_ms * 2)
end
return redis.call('ZRANGE', instances_key, 0, -1)
