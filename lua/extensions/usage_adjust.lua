--[[
Stores adjustments of usage. An adjustment is known by its limit, its key and its ID, so it counts
once, however often it is sent. Adjustments are kept apart from the counted units, because a restore
merges counted units by their maximum.

KEYS[1]  the ledger: a sorted set with the score 0, and the member `<name> <details>` for each
         adjustment. The name is `<limit> <key> <ID>`, and the details are JSON.
KEYS[2]  sorted set of the names of the adjustments that have not changed their quota yet, by the
         end of their period in Unix ms
KEYS[3]  sorted set of the sets that have usage, see usage_add.lua
KEYS[4]  sorted set of losses, see usage_watch.lua
then for each period:
         sorted set of keys by their counted units, see usage_add.lua
         sorted set of keys by the sum of their adjustments, listed as `adjusted <period>`

ARGV[1]  'check' stores nothing. 'add' stores all new adjustments, or none if one is refused.
         'restore' stores each new adjustment, even if a total becomes negative.
ARGV[2]  the time in Unix ms
then for each period:
         its name
         the time until which it is kept, in Unix ms
then for each adjustment:
         its name
         its details
         the position of its period, from 1
         its key
         its units
         the end of its period if it must change a quota, otherwise 0

Reply    for each adjustment, one of these lists:
           'new', the units of its key afterward
           'known', the stored details, 1 if it has not changed its quota yet and otherwise 0
           'negative', the units of its key without it
]]
--- @include "mark_lost_usage"

local KEYS_BEFORE_PERIODS = 4
local ARGUMENTS_PER_ADJUSTMENT = 6

local ledger_key = KEYS[1]
local pending_key = KEYS[2]
local periods_key = KEYS[3]
local losses_key = KEYS[4]
local mode = ARGV[1]
local now = tonumber(ARGV[2])

local periods = {}
for n = 1, (#KEYS - KEYS_BEFORE_PERIODS) / 2 do
  periods[n] = {
    counted_key = KEYS[KEYS_BEFORE_PERIODS + 2 * n - 1],
    adjusted_key = KEYS[KEYS_BEFORE_PERIODS + 2 * n],
    name = ARGV[2 * n + 1],
    kept_until = ARGV[2 * n + 2],
    -- The units of each key, with the new adjustments that precede the current one in this call.
    totals = {},
  }
end

local function score_of(set, member)
  return tonumber(redis.call('ZSCORE', set, member) or 0)
end

local function stored_details(name)
  -- '!' is the character after the space.
  local from, to = '[' .. name .. ' ', '(' .. name .. '!'
  local member = redis.call('ZRANGE', ledger_key, from, to, 'BYLEX', 'LIMIT', 0, 1)[1]
  return member and string.sub(member, #name + 2)
end

local additions = {}
local new_details = {}

local function check(adjustment)
  local name, period, key = adjustment.name, adjustment.period, adjustment.key
  local details = new_details[name] or stored_details(name)
  if details then
    return { 'known', details, score_of(pending_key, name) > now and 1 or 0 }
  end

  local total = period.totals[key]
    or score_of(period.counted_key, key) + score_of(period.adjusted_key, key)
  if mode ~= 'restore' and adjustment.units < 0 and total + adjustment.units < 0 then
    return { 'negative', total }
  end

  period.totals[key] = total + adjustment.units
  new_details[name] = adjustment.details
  additions[#additions + 1] = adjustment
  return { 'new', period.totals[key] }
end

-- If Redis has evicted the sums or the ledger, an ID may count twice or not at all.
local function mark_evictions()
  local has_ledger = redis.call('ZCARD', ledger_key) > 0
  for _, period in ipairs(periods) do
    local is_listed = score_of(periods_key, 'adjusted ' .. period.name) > now
    if is_listed and not (has_ledger and redis.call('ZCARD', period.adjusted_key) > 0) then
      mark_lost_usage(losses_key, period.name, now)
    end
  end
end

local function store(adjustment)
  local period, key = adjustment.period, adjustment.key
  local sum = score_of(period.adjusted_key, key) + adjustment.units
  redis.call('ZADD', ledger_key, 0, adjustment.name .. ' ' .. adjustment.details)
  redis.call('ZADD', period.adjusted_key, string.format('%d', sum), key)
  redis.call('ZADD', periods_key, period.kept_until, 'adjusted ' .. period.name)
  if adjustment.pending_until ~= '0' then
    redis.call('ZADD', pending_key, adjustment.pending_until, adjustment.name)
  end
end

local reply = {}
local is_refused = false
for at = 2 * #periods + 3, #ARGV, ARGUMENTS_PER_ADJUSTMENT do
  local result = check({
    name = ARGV[at],
    details = ARGV[at + 1],
    period = periods[tonumber(ARGV[at + 2])],
    key = ARGV[at + 3],
    units = tonumber(ARGV[at + 4]),
    pending_until = ARGV[at + 5],
  })
  reply[#reply + 1] = result
  is_refused = is_refused or result[1] == 'negative'
end

if mode ~= 'check' and not is_refused and #additions > 0 then
  mark_evictions()
  for _, adjustment in ipairs(additions) do
    store(adjustment)
  end
end
return reply
