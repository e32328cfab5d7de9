-- The processes that may have usage which Redis lacks, as usage_watch.lua describes them.

-- A process can clear its entry for this long, and then the loss is recorded.
local UNACCOUNTED_MS = 60 * 60 * 1000
-- Processes that keep crashing would otherwise postpone that forever.
local MAX_UNACCOUNTED_MEMBERS = 50000

-- Notes that usage of a process may be missing between two times, or extends its entry to `to`.
local function add_unaccounted(unaccounted_key, process, from, to)
  if not redis.call('ZSCORE', unaccounted_key, 'from ' .. process) then
    redis.call('ZADD', unaccounted_key, from, 'from ' .. process)
  end
  redis.call('ZADD', unaccounted_key, to, 'to ' .. process)
end

local function clear_unaccounted(unaccounted_key, process)
  if redis.call('ZREM', unaccounted_key, 'from ' .. process) == 1 then
    redis.call('ZREM', unaccounted_key, 'to ' .. process)
  end
end

-- Returns the first and the last time of all entries, or nothing if there are none. Entries that
-- were not cleared in time become one loss instead.
local function unaccounted_span(unaccounted_key, losses_key, now)
  local from = redis.call('ZRANGE', unaccounted_key, 0, 0, 'WITHSCORES')[2]
  if from == nil then
    return {}
  end

  local to = redis.call('ZRANGE', unaccounted_key, -1, -1, 'WITHSCORES')[2]
  local is_recent = now - tonumber(to) < UNACCOUNTED_MS
  if is_recent and redis.call('ZCARD', unaccounted_key) <= MAX_UNACCOUNTED_MEMBERS then
    return { from, to }
  end

  redis.call('ZADD', losses_key, to, 'between ' .. from .. ' ' .. to)
  redis.call('DEL', unaccounted_key)
  return {}
end
