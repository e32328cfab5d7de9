--[[
Registers an instance as live, or removes it. Returns the number of live instances, the counters
that operators have reset, and the limits whose busiest keys are requested.

KEYS[1]  sorted set of instances by the end of their lease, in Unix ms
KEYS[2]  time of the last reset, in Unix ms (see announce_reset.lua)
KEYS[3]  sorted set of the requested limits by the expiry of the request (see top_request.lua)
KEYS[4]  sorted set of the counters that were reset, by the time of the reset
KEYS[5]  the instances that publish their busiest keys (see include/top_sample.lua)

ARGV[1]  name of the instance
ARGV[2]  lease in ms; 0 removes the instance
ARGV[3]  time of the last reset that the instance knows

Reply    [1] the number of live instances
         [2] time of the last reset, or 0
         [3] 1 if the instance was not registered before, otherwise 0
         [4] the requested limits, if the instance is to publish their busiest keys
         [5] the counters that were reset after ARGV[3]
]]
--- @include "server_time"
--- @include "top_sample"

local instances_key = KEYS[1]
local reset_time_key = KEYS[2]
local requests_key = KEYS[3]
local reset_counters_key = KEYS[4]
local sample_key = KEYS[5]
local instance = ARGV[1]
local lease_ms = tonumber(ARGV[2])
local known_reset_time = tonumber(ARGV[3])

local now = server_time()
local joined = 0
if lease_ms > 0 then
  joined = redis.call('ZADD', instances_key, now + lease_ms, instance)
  redis.call('PEXPIRE', instances_key, lease_ms * 2)
else
  redis.call('ZREM', instances_key, instance)
end
redis.call('ZREMRANGEBYSCORE', instances_key, '-inf', now)

redis.call('ZREMRANGEBYSCORE', requests_key, '-inf', now)
local requested_limits = redis.call('ZRANGE', requests_key, 0, -1)

local last_reset_time = tonumber(redis.call('GET', reset_time_key) or 0)
local reset_counters = {}
if last_reset_time > known_reset_time then
  local announcements = redis.call('ZRANGE', reset_counters_key, 0, -1, 'WITHSCORES')
  for at = 1, #announcements, 2 do
    local counter = announcements[at]
    local reset_time = tonumber(announcements[at + 1])
    if reset_time > known_reset_time then
      reset_counters[#reset_counters + 1] = counter
    end
  end
end

local live_instances = redis.call('ZCARD', instances_key)
if #requested_limits > 0 then
  if not is_publisher(sample_key, instance, lease_ms, live_instances, now) then
    requested_limits = {}
  end
end
return { live_instances, last_reset_time, joined, requested_limits, reset_counters }
