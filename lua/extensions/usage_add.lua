--[[
Adds a batch of units to the usage of keys in one period. Each process numbers its batches, and the
number is stored with the units. A batch therefore counts once, however often it is sent.

KEYS[1]  sorted set of key IDs by units. The score of the member `process <name>` is the number of
         the last batch of that process.
KEYS[2]  sorted set of the sets that have usage, by their expiry in Unix ms. Its members are
         `<period>`, `estimates <period>`, `models <period>` and `adjusted <period>`. The sets have
         no TTL, see usage-retention.ts.
KEYS[3]  sorted set of losses, see usage_watch.lua
KEYS[4]  sorted set of estimates, with the members `estimatedUnits <key>` and
         `estimatedRequests <key>`
KEYS[5]  sorted set of the same numbers by model: `units <key> <model>` and so on. The score of
         `models <key>` is the number of models of that key.

ARGV[1]  name of the period
ARGV[2]  the time in Unix ms
ARGV[3]  how long the period is kept, in ms
ARGV[4]  name of the process
ARGV[5]  number of the last batch that the process expects to be stored, or 0
ARGV[6]  number of this batch; it equals ARGV[5] if the process only asks for the stored number
then for each entry:
         the ID of its key
         its model, or ''
         its new units
         its new estimated units
         the number of its new requests with estimated units or unpriced parts

Reply    the number of the last stored batch. Nothing is added unless that number was ARGV[5].
]]
--- @include "mark_lost_usage"

local FIRST_ENTRY_ARGUMENT = 7
local ARGUMENTS_PER_ENTRY = 5
-- Clients choose the names of models. Usage beyond these bounds only counts for the key.
local MAX_MODELS_PER_KEY = 100
local MAX_MODEL_ENTRIES = 130000

local usage_key = KEYS[1]
local periods_key = KEYS[2]
local losses_key = KEYS[3]
local estimates_key = KEYS[4]
local models_key = KEYS[5]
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

-- Call it before an empty set gets an entry. If the set is listed, it was evicted or deleted.
local function mark_if_listed(listed_as)
  if redis.call('ZSCORE', periods_key, listed_as) then
    mark_lost_usage(losses_key, period, now)
  end
end

-- Lists a set that has entries.
local function keep_set(set, listed_as)
  if redis.call('ZCARD', set) > 0 and not redis.call('ZSCORE', periods_key, listed_as) then
    redis.call('ZADD', periods_key, now + lifetime_ms, listed_as)
  end
end

local function add(set, member, amount)
  local total = tonumber(redis.call('ZSCORE', set, member) or 0)
  redis.call('ZADD', set, total + amount, member)
end

local function add_estimates(set, owner, units, requests)
  add(set, 'estimatedUnits ' .. owner, units)
  add(set, 'estimatedRequests ' .. owner, requests)
end

-- Returns whether a key has a row for the model, or may get one, which is then counted.
local function admit_model(key_id, model)
  if redis.call('ZSCORE', models_key, 'units ' .. key_id .. ' ' .. model) then
    return true
  end

  local entries = redis.call('ZCARD', models_key)
  local models = tonumber(redis.call('ZSCORE', models_key, 'models ' .. key_id) or 0)
  if entries >= MAX_MODEL_ENTRIES or models >= MAX_MODELS_PER_KEY then
    return false
  end

  if entries == 0 then
    mark_if_listed('models ' .. period)
  end
  add(models_key, 'models ' .. key_id, 1)
  return true
end

if redis.call('ZCARD', usage_key) == 0 then
  mark_if_listed(period)
  -- Without the numbers of their batches, processes repeat what these sets already contain.
  redis.call('DEL', estimates_key)
  redis.call('DEL', models_key)
end

for at = FIRST_ENTRY_ARGUMENT, #ARGV, ARGUMENTS_PER_ENTRY do
  local key_id = ARGV[at]
  local model = ARGV[at + 1]
  local units = tonumber(ARGV[at + 2])
  local estimated_units = tonumber(ARGV[at + 3])
  local estimated_requests = tonumber(ARGV[at + 4])

  add(usage_key, key_id, units)
  if estimated_requests > 0 then
    if redis.call('ZCARD', estimates_key) == 0 then
      mark_if_listed('estimates ' .. period)
    end
    add_estimates(estimates_key, key_id, estimated_units, estimated_requests)
  end

  if model ~= '' and admit_model(key_id, model) then
    local owner = key_id .. ' ' .. model
    add(models_key, 'units ' .. owner, units)
    if estimated_requests > 0 then
      add_estimates(models_key, owner, estimated_units, estimated_requests)
    end
  end
end

redis.call('ZADD', usage_key, batch, process_member)
keep_set(usage_key, period)
keep_set(estimates_key, 'estimates ' .. period)
keep_set(models_key, 'models ' .. period)
return batch
