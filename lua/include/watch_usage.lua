-- The losses of usage and the suspected loss, which usage_watch.lua describes. Heartbeats run this,
-- too.
--- @include "server_run"
--- @include "server_time"
--- @include "store_run"
--- @include "unaccounted_usage"

-- A month is kept for 100 days after its end.
local LOSS_LIFETIME_MS = 132 * 24 * 60 * 60 * 1000
-- The score of a process that has not acknowledged the new server yet.
local PENDING = 0
local TTLS_UNTIL_DEADLINE = 2
local MAX_SILENT_PER_CALL = 100
-- The age of the unsent usage of a process that has none, and will get none.
local SIGNED_OFF = -1

-- Records a suspected loss, or extends it to another change of the server. Returns the number of
-- pending processes.
local function suspect_loss(suspected_key, processes_key, from, to, ttl_ms)
  local processes = redis.call('ZRANGE', processes_key, 0, -1)
  for at = 1, #processes do
    redis.call('ZADD', processes_key, PENDING, processes[at])
  end

  if not redis.call('ZSCORE', suspected_key, 'from') then
    redis.call('ZADD', suspected_key, from, 'from')
  end
  redis.call('ZADD', suspected_key, to, 'to')
  redis.call('ZADD', suspected_key, server_time() + TTLS_UNTIL_DEADLINE * ttl_ms, 'deadline')
  return #processes
end

-- Notes the call of a process, or removes it if `called_at` is false. A process stays pending until
-- it acknowledges this server.
local function register(processes_key, process, called_at, acknowledged_run)
  local is_pending = tonumber(redis.call('ZSCORE', processes_key, process) or -1) == PENDING
  if is_pending and acknowledged_run ~= server_run().id then
    return
  end

  if called_at then
    redis.call('ZADD', processes_key, called_at, process)
  else
    redis.call('ZREM', processes_key, process)
  end
end

-- Moves the processes that have stopped calling to the unaccounted ones. While a process is
-- pending, that waits, which takes two TTLs at most.
local function find_silent(processes_key, unaccounted_key, now, server_now, ttl_ms)
  for _ = 1, MAX_SILENT_PER_CALL do
    local oldest = redis.call('ZRANGE', processes_key, 0, 0, 'WITHSCORES')
    local called_at = tonumber(oldest[2] or PENDING)
    local silent_ms = server_now - called_at
    if called_at == PENDING or silent_ms < ttl_ms then
      return
    end

    -- At its last call, the unsent usage of the process was up to one TTL old.
    add_unaccounted(unaccounted_key, oldest[1], now - silent_ms - ttl_ms, now)
    redis.call('ZREM', processes_key, oldest[1])
  end
end

-- Returns 'cleared', 'open' or 'unacknowledged' for a suspected loss that has had pending
-- processes.
local function state_of_suspected_loss(suspected_key, processes_key)
  local first = redis.call('ZRANGE', processes_key, 0, 0, 'WITHSCORES')
  if #first == 0 or tonumber(first[2]) ~= PENDING then
    return 'cleared'
  end
  local deadline = tonumber(redis.call('ZSCORE', suspected_key, 'deadline'))
  return server_time() < deadline and 'open' or 'unacknowledged'
end

-- Takes the KEYS and ARGV of usage_watch.lua, which follow this many other keys and arguments.
local function watch_usage(keys_before, arguments_before)
  local processes_key = KEYS[keys_before + 1]
  local losses_key = KEYS[keys_before + 2]
  local since_key = KEYS[keys_before + 3]
  local server_key = KEYS[keys_before + 4]
  local suspected_key = KEYS[keys_before + 5]
  local unaccounted_key = KEYS[keys_before + 6]
  local process = ARGV[arguments_before + 1]
  local now = tonumber(ARGV[arguments_before + 2])
  local ttl_ms = tonumber(ARGV[arguments_before + 3])
  local acknowledged_run = ARGV[arguments_before + 4]
  local known_since = tonumber(ARGV[arguments_before + 5])
  local known_losses = tonumber(ARGV[arguments_before + 6])
  local unsent_ms = tonumber(ARGV[arguments_before + 7])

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
  local finding = stored_since == 0 and 'new' or ''

  for at = arguments_before + 8, #ARGV, 2 do
    local noticed_at = tonumber(ARGV[at + 1])
    local stored_at = tonumber(redis.call('ZSCORE', losses_key, ARGV[at]) or noticed_at)
    redis.call('ZADD', losses_key, math.min(noticed_at, stored_at), ARGV[at])
  end

  local intact_until = store_run(server_key, now)
  local has_pending = true
  if intact_until then
    has_pending = suspect_loss(suspected_key, processes_key, intact_until, now, ttl_ms) > 0
  end

  local server_now = server_time()
  register(processes_key, process, unsent_ms ~= SIGNED_OFF and server_now, acknowledged_run)
  find_silent(processes_key, unaccounted_key, now, server_now, ttl_ms)
  if unsent_ms > ttl_ms then
    add_unaccounted(unaccounted_key, process, now - unsent_ms, now)
  else
    clear_unaccounted(unaccounted_key, process)
  end
  local unaccounted = unaccounted_span(unaccounted_key, losses_key, now)

  local suspected_loss = {}
  local from = redis.call('ZSCORE', suspected_key, 'from')
  if from then
    local to = redis.call('ZSCORE', suspected_key, 'to')
    local state = has_pending and state_of_suspected_loss(suspected_key, processes_key)
      or 'unacknowledged'
    if state == 'open' then
      suspected_loss = { from, to }
    else
      redis.call('DEL', suspected_key)
    end
    if state == 'unacknowledged' then
      finding = state
      redis.call('ZADD', losses_key, to, 'between ' .. from .. ' ' .. to)
      redis.call('ZREMRANGEBYSCORE', processes_key, PENDING, PENDING)
    end
  end

  local reply = { since, finding, server_run().aof, suspected_loss, unaccounted }
  if finding == 'unacknowledged' or redis.call('ZCARD', losses_key) ~= known_losses then
    reply[#reply + 1] = redis.call('ZRANGE', losses_key, 0, -1, 'WITHSCORES')
  end
  return reply
end
