--[[
Adds units to the usage of keys in one period. Each process numbers its batches, so that a repeated
batch has no effect and a loss of data is noticed.

KEYS[1]  sorted set of key IDs by units. The score of the member `process <name>` is the number of
         the last batch of that process.

ARGV[1]  name of the process
ARGV[2]  number of the batch, which is one more than the last number; or RESTORING_BATCH
then for each key:
         its ID
         its new units; in a RESTORING_BATCH, the lowest total that is possible

Reply    the total of each key; or BATCHES_LOST if Redis has lost earlier batches, in which case
         nothing is added
]]
local RESTORING_BATCH = 0
local BATCHES_LOST = -1
local NO_BATCH = -1
-- Usage is kept for 100 days, for the invoices of the last period.
local LIFETIME_MS = 100 * 24 * 60 * 60 * 1000

local usage_key = KEYS[1]
local process_member = 'process ' .. ARGV[1]
local batch = tonumber(ARGV[2])

local last_batch = tonumber(redis.call('ZSCORE', usage_key, process_member) or NO_BATCH)
local is_repeated = last_batch == batch
local is_next = last_batch == batch - 1
if batch > RESTORING_BATCH and not is_repeated and not is_next then
  return BATCHES_LOST
end

local totals = {}
for at = 3, #ARGV, 2 do
  local key_id = ARGV[at]
  local units = tonumber(ARGV[at + 1])

  local total = tonumber(redis.call('ZSCORE', usage_key, key_id) or 0)
  if batch == RESTORING_BATCH then
    total = math.max(total, units)
  elseif not is_repeated then
    total = total + units
  end
  redis.call('ZADD', usage_key, total, key_id)
  totals[#totals + 1] = total
end

redis.call('ZADD', usage_key, batch, process_member)
redis.call('PEXPIRE', usage_key, LIFETIME_MS)
return totals
