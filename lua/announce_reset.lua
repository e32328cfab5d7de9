--[[
Announces the reset of a counter, so that all instances discard what they know about it.

KEYS   [1] time of the last announcement by the server's time, Unix ms
       [2] sorted set of the announced counters by that time; the empty name stands for all
ARGV   [1] the counter
Reply  the new time, which is always higher than the previous one
]]
--- @include "server_time"

local now = server_time()
local time = redis.call('INCR', KEYS[1])
if time < now then
  -- Unlike a number of resets, a time is also higher than all before if the server has lost its
  -- data in the meantime.
  time = now
  redis.call('SET', KEYS[1], string.format('%d', time))
end
local counter = ARGV[1]
redis.call('ZREMRANGEBYSCORE', KEYS[2], '-inf', string.format('%d', time - 60000))
if redis.call('ZCARD', KEYS[2]) >= 100 then
  redis.call('DEL', KEYS[2])
  counter = ''
end
redis.call('ZADD', KEYS[2], string.format('%d', time), counter)
redis.call('PEXPIRE', KEYS[2], 60000)
return time
