--[[
Adds a batch of units to the usage of keys in one period. Each process numbers its batches, and the
number is stored with the units. A batch therefore counts once, however often it is sent.

KEYS[1]  sorted set of key IDs by units. The score of the member `process <name>` is the number of
         the last batch of that process.
KEYS[2]  sorted set of the periods that have usage, by their expiry in Unix ms
KEYS[3]  sorted set of losses, see usage_watch.lua

ARGV[1]  name of the period
ARGV[2]  the time in Unix ms
ARGV[3]  how long the period is kept, in ms
ARGV[4]  name of the process
ARGV[5]  number of the last batch that the process expects to be stored, or 0
ARGV[6]  number of this batch; it equals ARGV[5] if the process only asks for the stored number
then for each key:
         its ID
         its new units

Reply    the number of the last stored batch. Nothing is added unless that number was ARGV[5].
]]
local FIRST_KEY_ARGUMENT = 7

local usage_key = KEYS[1]
local periods_key = KEYS[2]
local losses_key = KEYS[3]
local period = ARGV[1]
local now = tonumber(ARGV[2])
local lifetime_ms = tonumber(ARGV[3])
local process_member = 'process ' .. ARGV[4]
local expected_batch = tonumber(ARGV[5])
local batch = tonumber(ARGV[6])

local stored_batch = tonumber(redis.call('ZSCORE', usage_key, process_member) or 0)
if stored_batch ~= expected_batch or batch == stored_batch then
  return stored_batch
end

-- A period that is listed but empty was evicted or deleted.
if redis.call('ZCARD', usage_key) == 0 then
  redis.call('ZREMRANGEBYSCORE', periods_key, '-inf', now)
  local loss = 'period ' .. period
  if redis.call('ZSCORE', periods_key, period) and not redis.call('ZSCORE', losses_key, loss) then
    redis.call('ZADD', losses_key, now, loss)
  end
  redis.call('ZADD', periods_key, now + lifetime_ms, period)
end

for at = FIRST_KEY_ARGUMENT, #ARGV, 2 do
  local key_id = ARGV[at]
  local total = tonumber(redis.call('ZSCORE', usage_key, key_id) or 0)
  redis.call('ZADD', usage_key, total + tonumber(ARGV[at + 1]), key_id)
end

redis.call('ZADD', usage_key, batch, process_member)
redis.call('PEXPIRE', usage_key, lifetime_ms)
return batch
