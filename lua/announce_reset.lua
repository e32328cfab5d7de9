--[[
Announces the reset of a counter, so that all instances discard what they know about it. Instances
receive the announcement with their next heartbeat.

KEYS[1]  time of the last announcement by the server's time, in Unix ms
KEYS[2]  sorted set of the announced counters by the time of their announcement

ARGV[1]  the counter

Reply    the time of this announcement, which is always higher than the previous time
]]
--- @include "server_time"

local ANNOUNCEMENT_LIFETIME_MS = 60000

local time_key = KEYS[1]
local counters_key = KEYS[2]
local counter = ARGV[1]

local now = server_time()
local time = redis.call('INCR', time_key)
if time < now then
  -- Unlike a number of resets, a time is higher than all earlier times even if the server has lost
  -- its data in the meantime.
  time = now
  redis.call('SET', time_key, string.format('%d', time))
end

local expired_until = string.format('%d', time - ANNOUNCEMENT_LIFETIME_MS)
redis.call('ZREMRANGEBYSCORE', counters_key, '-inf', expired_until)
redis.call('ZADD', counters_key, string.format('%d', time), counter)
redis.call('PEXPIRE', counters_key, ANNOUNCEMENT_LIFETIME_MS)
return time
