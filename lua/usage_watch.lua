--[[
Finds out whether Redis may have lost usage, and stores such losses. Each process calls it once a
second. There are two signs of a loss: the previous call of the process has left no trace, or the
data was written by another server process, which needs no witness among the instances.

KEYS[1]  sorted set of processes by the time of their last call
KEYS[2]  sorted set of losses by the time at which they were noticed. The member `period <name>`
         affects one period; `between <from> <to>` affects what was written between two times.
KEYS[3]  time since which this Redis holds usage
KEYS[4]  run ID of the server at the last call, followed by 1 with AOF and by 0 without

ARGV[1]  name of the process
ARGV[2]  the time; all times are in Unix ms
ARGV[3]  [1] of the last reply to the process, or 0
ARGV[4]  [2] of the last reply to the process, or the time
ARGV[5]  number of losses that the process knows
then for each loss that may not be stored:
         its member
         its time

Reply    [1] the time that is stored for this call
         [2] the time since which usage is counted
         [3] 'rollback' or 'restart' if this call has found a loss, 'new' for the first use of this
             Redis, otherwise ''
         [4] '1' with AOF, '0' without, '' if INFO is not available
         [5] the member and the time of each loss; absent if the process knows all losses
]]
local DAY_MS = 24 * 60 * 60 * 1000
-- A process that returns after a longer time reports a loss.
local PROCESS_LIFETIME_MS = 30 * DAY_MS
-- A month is kept for 100 days after its end.
local LOSS_LIFETIME_MS = 132 * DAY_MS
local RUN_ID_LENGTH = 40
local FIRST_LOSS_ARGUMENT = 6

local processes_key = KEYS[1]
local losses_key = KEYS[2]
local since_key = KEYS[3]
local server_key = KEYS[4]
local process = ARGV[1]
local now = tonumber(ARGV[2])
local known_call = tonumber(ARGV[3])
local known_since = tonumber(ARGV[4])
local known_losses = tonumber(ARGV[5])

-- Returns the first characters of a field of INFO, or '' if the field cannot be read.
local function info_field(section, name, length)
  local text = redis.pcall('INFO', section)
  local at = type(text) == 'string' and string.find(text, name .. ':', 1, true)
  if not at then
    return ''
  end
  local first = at + #name + 1
  return string.sub(text, first, first + length - 1)
end

-- Whether the server has loaded its data from its own AOF, as opposed to a snapshot or a primary.
local function continues_aof(previous_server, aof)
  local had_aof = string.sub(previous_server, RUN_ID_LENGTH + 1, RUN_ID_LENGTH + 1) == '1'
  local was_never_promoted = info_field('replication', 'second_repl_offset', 2) == '-1'
  return had_aof and aof == '1' and was_never_promoted
end

-- A full Redis accepts this write, and then all other writes of the script.
redis.call('ZREMRANGEBYSCORE', losses_key, '-inf', now - LOSS_LIFETIME_MS)

local stored_since = tonumber(redis.call('GET', since_key) or 0)
local since = known_since
if stored_since > 0 then
  since = math.min(stored_since, known_since)
end
if since ~= stored_since then
  redis.call('SET', since_key, since)
end

local run_id = info_field('server', 'run_id', RUN_ID_LENGTH)
local aof = info_field('persistence', 'aof_enabled', 1)
local previous_server = redis.call('GET', server_key)
local is_other_server = false
if run_id ~= '' and previous_server ~= run_id .. aof then
  redis.call('SET', server_key, run_id .. aof)
  is_other_server = previous_server and string.sub(previous_server, 1, RUN_ID_LENGTH) ~= run_id
end

local stored_call = tonumber(redis.call('ZSCORE', processes_key, process) or 0)
local finding = ''
local intact_until = since
if stored_call < known_call then
  finding = 'rollback'
  intact_until = math.max(stored_call, since)
elseif is_other_server and not continues_aof(previous_server, aof) then
  finding = 'restart'
  local latest = redis.call('ZRANGE', processes_key, -1, -1, 'WITHSCORES')
  intact_until = tonumber(latest[2] or since)
elseif stored_since == 0 then
  finding = 'new'
end

local has_new_loss = finding == 'rollback' or finding == 'restart'
if has_new_loss then
  redis.call('ZADD', losses_key, now, 'between ' .. intact_until .. ' ' .. now)
end

for at = FIRST_LOSS_ARGUMENT, #ARGV, 2 do
  local noticed_at = tonumber(ARGV[at + 1])
  local stored_at = tonumber(redis.call('ZSCORE', losses_key, ARGV[at]) or noticed_at)
  redis.call('ZADD', losses_key, math.min(noticed_at, stored_at), ARGV[at])
end

-- The stored time grows with each call, even if the clock of the process is set back.
local call = math.max(now, stored_call + 1)
redis.call('ZADD', processes_key, call, process)
redis.call('ZREMRANGEBYSCORE', processes_key, '-inf', now - PROCESS_LIFETIME_MS)

if has_new_loss or redis.call('ZCARD', losses_key) ~= known_losses then
  return { call, since, finding, aof, redis.call('ZRANGE', losses_key, 0, -1, 'WITHSCORES') }
end
return { call, since, finding, aof }
