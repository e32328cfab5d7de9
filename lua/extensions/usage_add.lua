--[[
Adds a batch of units to the usage of keys in one period. Each process numbers its batches, and the
number is stored with the units. A batch therefore counts once, however often it is sent.

KEYS[1]  sorted set of key IDs by units. The score of the member `process <name>` is the number of
         the last batch of that process. usage_restore_state.lua describes similar members.
KEYS[2]  sorted set of the sets that have usage, by their expiry in Unix ms. Its members are
         `<period>`, `estimates <period>`, `models <period>` and `adjusted <period>`. The sets have
         no TTL, see usage-retention.ts.
KEYS[3]  sorted set of losses, see usage_watch.lua
KEYS[4]  sorted set of estimates, with the members `estimatedUnits <key>` and
         `estimatedRequests <key>`
KEYS[5]  sorted set of the same numbers by model: `units <key> <model>` and so on. The score of
         `models <key>` is the number of models of that key.
KEYS[6]  sorted set of keys by the sum of their adjustments, see usage_adjust.lua
KEYS[7]  sorted set of the thresholds that keys have reached, `<percent> <quota> <key>`, by the
         ARGV[7] of the call that has reported them
then for each entry of a customer:
         the breakdown of its key, see usage_breakdown.lua

ARGV[1]  name of the period
ARGV[2]  the time in Unix ms
ARGV[3]  how long the period is kept, in ms
ARGV[4]  name of the process
ARGV[5]  number of the last batch that the process expects to be stored, or 0
ARGV[6]  number of this batch; it equals ARGV[5] if the process only asks for the stored number
ARGV[7]  when this batch was created, in Unix ms
ARGV[8]  number of the batch of this period that the process has created before this one, or 0
then for each entry, with those of customers first:
         the ID of its key
         its model, or ''
         its new units
         its new estimated units
         the number of its new requests with estimated units or unpriced parts
then for each entry of a customer:
         its day and its plan, separated by a space
         the ID of the customer
         its quota, or 0

Reply    [1] the number of the last stored batch. Nothing is added unless that number was ARGV[5].
         then for each threshold that this batch has reached, a list with the position of its entry
         from 0, the percentage, and the units of the key
]]
--- @include "mark_lost_usage"
--- @include "usage_breakdown"

local FIRST_ENTRY_ARGUMENT = 9
local ARGUMENTS_PER_ENTRY = 5
local ARGUMENTS_PER_CUSTOMER = 3
local KEYS_OF_PERIOD = 7
-- In percent of a quota, in ascending order.
local THRESHOLDS = { 80, 100 }
-- Clients choose the names of models. Usage beyond these bounds only counts for the key.
local MAX_MODELS_PER_KEY = 100
local MAX_MODEL_ENTRIES = 130000

local usage_key = KEYS[1]
local periods_key = KEYS[2]
local losses_key = KEYS[3]
local estimates_key = KEYS[4]
local models_key = KEYS[5]
local adjusted_key = KEYS[6]
local thresholds_key = KEYS[7]
local period = ARGV[1]
local now = tonumber(ARGV[2])
local lifetime_ms = tonumber(ARGV[3])
local process_member = 'process ' .. ARGV[4]
local expected_batch = tonumber(ARGV[5])
local batch = tonumber(ARGV[6])
local created_at = tonumber(ARGV[7])
local previous_batch = tonumber(ARGV[8])
local customer_entries = #KEYS - KEYS_OF_PERIOD
local last_entry_argument = #ARGV - customer_entries * ARGUMENTS_PER_CUSTOMER

-- Returns where the arguments of the nth entry begin, and where those of its customer begin.
local function arguments_of(n)
  return FIRST_ENTRY_ARGUMENT + (n - 1) * ARGUMENTS_PER_ENTRY,
    last_entry_argument + 1 + (n - 1) * ARGUMENTS_PER_CUSTOMER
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

local function score_of(set, member)
  return tonumber(redis.call('ZSCORE', set, member) or 0)
end

-- Returns the new score.
local function add(set, member, amount)
  return tonumber(redis.call('ZADD', set, 'INCR', amount, member))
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
  local models = score_of(models_key, 'models ' .. key_id)
  if entries >= MAX_MODEL_ENTRIES or models >= MAX_MODELS_PER_KEY then
    return false
  end

  if entries == 0 then
    mark_if_listed('models ' .. period)
  end
  add(models_key, 'models ' .. key_id, 1)
  return true
end

-- Adds the entry whose arguments begin at `at`, and returns the new units of its key.
local function add_entry(at)
  local key_id = ARGV[at]
  local model = ARGV[at + 1]
  local units = ARGV[at + 2]
  local estimated_units = ARGV[at + 3]
  local estimated_requests = ARGV[at + 4]

  local total = add(usage_key, key_id, units)
  if estimated_requests ~= '0' then
    if redis.call('ZCARD', estimates_key) == 0 then
      mark_if_listed('estimates ' .. period)
    end
    add_estimates(estimates_key, key_id, estimated_units, estimated_requests)
  end

  if model ~= '' and admit_model(key_id, model) then
    local owner = key_id .. ' ' .. model
    add(models_key, 'units ' .. owner, units)
    if estimated_requests ~= '0' then
      add_estimates(models_key, owner, estimated_units, estimated_requests)
    end
  end
  return total
end

-- After a loss, a process no longer has its older batches. A restore can add a backup of them.
local function note_skipped_batches()
  local member = 'process after ' .. ARGV[4]
  local has_counted = score_of(usage_key, member) ~= expected_batch
  redis.call('ZADD', usage_key, has_counted and -1 or previous_batch, member)
end

-- Returns the units of the key of each entry, after that entry.
local function add_totals()
  if redis.call('ZCARD', usage_key) == 0 then
    mark_if_listed(period)
    -- Without the numbers of their batches, processes repeat what these sets already contain.
    redis.call('DEL', estimates_key)
    redis.call('DEL', models_key)
    redis.call('ZADD', usage_key, now, 'process set began')
  end

  local totals = {}
  for at = FIRST_ENTRY_ARGUMENT, last_entry_argument, ARGUMENTS_PER_ENTRY do
    totals[#totals + 1] = add_entry(at)
  end

  redis.call('ZADD', usage_key, batch, process_member)
  if previous_batch > expected_batch then
    note_skipped_batches()
  end
  keep_set(usage_key, period)
  keep_set(estimates_key, 'estimates ' .. period)
  keep_set(models_key, 'models ' .. period)
  return totals
end

-- Adds the units of an entry to a member. Returns whether the member had no units before.
local function add_part_units(set, member, at)
  return add(set, member, ARGV[at + 2]) == tonumber(ARGV[at + 2])
end

local function add_part_estimates(set, member, at)
  if ARGV[at + 4] ~= '0' then
    add(set, '~' .. member, ARGV[at + 3])
    add(set, '#' .. member, ARGV[at + 4])
  end
end

-- Only a new member needs more than one command.
local function add_to_breakdown(n)
  local set = KEYS[KEYS_OF_PERIOD + n]
  local at, customer_at = arguments_of(n)

  local day = 'day ' .. ARGV[customer_at]
  if add_part_units(set, day, at) then
    redis.call('PEXPIRE', set, ARGV[3])
  end
  add_part_estimates(set, day, at)

  local customer = 'customer ' .. ARGV[customer_at + 1]
  local is_new = add_part_units(set, customer, at)
  if is_new and redis.call('ZCARD', set) > MAX_BREAKDOWN_MEMBERS then
    redis.call('ZREM', set, customer)
  else
    add_part_estimates(set, customer, at)
  end
end

-- Returns whether this batch is the first to report a threshold. If the reply to the batch is
-- lost, its repetition reports the threshold again.
local function claim_threshold(member, remaining_ms, is_repeated)
  local reported_at = redis.call('ZSCORE', thresholds_key, member)
  if reported_at then
    return is_repeated and tonumber(reported_at) == created_at
  end
  redis.call('ZADD', thresholds_key, ARGV[7], member)
  redis.call('PEXPIRE', thresholds_key, remaining_ms)
  return true
end

-- Adds the new thresholds to the reply. Usage counts as in `percentUsed` of the usage list.
-- `totals` is empty if the batch was stored by an earlier call.
local function report_thresholds(reply, totals)
  local remaining_ms = tonumber(string.match(period, '%-(%d+)$')) * 1000 - now
  if remaining_ms <= 0 then
    return
  end

  local has_estimates = redis.call('ZCARD', estimates_key) > 0
  local has_adjustments = redis.call('ZCARD', adjusted_key) > 0
  local seen = {}
  for n = 1, customer_entries do
    local at, customer_at = arguments_of(n)
    local key_id = ARGV[at]
    local quota = tonumber(ARGV[customer_at + 2])
    local used = (totals[n] or score_of(usage_key, key_id))
      + (has_estimates and score_of(estimates_key, 'estimatedUnits ' .. key_id) or 0)
      + (has_adjustments and score_of(adjusted_key, key_id) or 0)

    for _, percent in ipairs(THRESHOLDS) do
      if quota == 0 or used * 100 < quota * percent then
        break
      end
      local member = percent .. ' ' .. ARGV[customer_at + 2] .. ' ' .. key_id
      if not seen[member] and claim_threshold(member, remaining_ms, #totals == 0) then
        reply[#reply + 1] = { n - 1, percent, used }
      end
      seen[member] = true
    end
  end
end

local stored_batch = score_of(usage_key, process_member)
local totals = {}
if stored_batch ~= batch then
  if stored_batch ~= expected_batch then
    return { stored_batch }
  end

  -- The totals and the number of the batch come first, so that no later error can harm them.
  totals = add_totals()
  if customer_entries > 0 and has_room_for_breakdowns() then
    note_breakdowns(usage_key)
    for n = 1, customer_entries do
      add_to_breakdown(n)
    end
  end
end

local reply = { batch }
if customer_entries > 0 then
  report_thresholds(reply, totals)
end
return reply
