-- The search for lost usage, which usage_watch.lua describes. Heartbeats run it, too.
local DAY_MS = 24 * 60 * 60 * 1000
-- A process that returns after a longer time reports a loss.
local PROCESS_LIFETIME_MS = 30 * DAY_MS
-- A month is kept for 100 days after its end.
local LOSS_LIFETIME_MS = 132 * DAY_MS
local RUN_ID_LENGTH = 40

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

-- Takes the KEYS and ARGV of usage_watch.lua, which follow this many other keys and arguments.
local function watch_usage(keys_before, arguments_before)
  local processes_key = KEYS[keys_before + 1]
  local losses_key = KEYS[keys_before + 2]
  local since_key = KEYS[keys_before + 3]
  local server_key = KEYS[keys_before + 4]
  local process = ARGV[arguments_before + 1]
  local now = tonumber(ARGV[arguments_before + 2])
  local known_call = tonumber(ARGV[arguments_before + 3])
  local known_since = tonumber(ARGV[arguments_before + 4])
  local known_losses = tonumber(ARGV[arguments_before + 5])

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

  for at = arguments_before + 6, #ARGV, 2 do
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
end
