-- Warns new instances that Redis lacks records which another instance is going to write back.
-- The notice is a member of the sorted set of IDs, and its score is the time at which it ends.

local NOTICE_MEMBER = 'restoring'
-- An instance renews the notice with each call, and calls at least once per heartbeat.
-- `first-load.ts` has the same constant.
local NOTICE_MS = 5000

-- Returns the time at which the latest notice ends, or 0.
local function read_notice(ids_key)
  return tonumber(redis.call('ZSCORE', ids_key, NOTICE_MEMBER)) or 0
end

-- Returns the milliseconds for which a notice still applies, or 0.
local function remaining_of_notice(ends_at, now)
  -- A notice that lasts much too long is from a server whose clock was ahead.
  if ends_at < now or ends_at > now + 2 * NOTICE_MS then
    return 0
  end
  return ends_at - now
end

-- A full Redis refuses the notice. It also refuses the records, so no instance should wait.
local function write_notice(ids_key, ends_at)
  redis.pcall('ZADD', ids_key, ends_at, NOTICE_MEMBER)
end
