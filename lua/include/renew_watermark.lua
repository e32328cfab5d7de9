-- The renewal of a watermark, which watermark.lua describes. Heartbeats run it, too.
--- @include "server_run"
--- @include "server_time"

local WATERMARKS_KEY_LIFETIME_MS = 30 * 24 * 60 * 60 * 1000

-- Takes the ARGV of watermark.lua, which follow this many other arguments.
local function renew_watermark(watermarks_key, arguments_before)
  local process = ARGV[arguments_before + 1]
  local confirmed_at = tonumber(ARGV[arguments_before + 2])
  local confirmed_run = ARGV[arguments_before + 3]
  local watermark_lifetime_ms = tonumber(ARGV[arguments_before + 4])

  local now = server_time()
  local run = server_run()
  local is_other_run = run.id ~= '' and confirmed_run ~= '' and run.id ~= confirmed_run
  local found_at = tonumber(redis.call('ZSCORE', watermarks_key, process) or 0)
  if found_at < confirmed_at or is_other_run then
    return { found_at, found_at, now, run.id, run.aof, is_original_primary() and 1 or 0 }
  end

  -- A full Redis accepts this write, and then all other writes of the script. `pcall` ignores the
  -- error of a read-only replica, after which the client would reconnect and run this script again.
  local expired = string.format('%d', now - watermark_lifetime_ms)
  if type(redis.pcall('ZREMRANGEBYSCORE', watermarks_key, '-inf', expired)) == 'table' then
    return { found_at, found_at, now, run.id, run.aof, 0 }
  end

  -- Watermarks grow even if the clock is set back.
  local renewed_at = math.max(now, found_at + 1)
  redis.call('ZADD', watermarks_key, string.format('%d', renewed_at), process)
  redis.call('PEXPIRE', watermarks_key, WATERMARKS_KEY_LIFETIME_MS)
  return { found_at, renewed_at, now, run.id, run.aof, 0 }
end
