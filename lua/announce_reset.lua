--[[
Appends a reset to the log from which all instances learn of it (see include/reset_log.lua). The
log has one entry for each counter, so that a key that is reset often does not push out the others.

KEYS[1]  sorted set of the counters that were reset, by their position in the log
KEYS[2]  sorted set of the same counters, by the time of their reset

ARGV[1]  the counter
ARGV[2]  the time of its reset by the clock of its node, in Unix ms

Reply    nothing
]]
--- @include "server_time"
--- @include "reset_log"

local LOG_LIFETIME_MS = 24 * 60 * 60 * 1000
local POSITIONS_PER_MS = 1000

local log_key = KEYS[1]
local times_key = KEYS[2]
local counter = ARGV[1]
-- The announcements of two resets may overtake each other.
local logged_at = tonumber(redis.call('ZSCORE', times_key, counter) or 0)
local reset_at = math.max(tonumber(ARGV[2]), logged_at)

-- Unlike a count, a time is above all earlier positions even if the server has lost its data.
local position = math.max(server_time() * POSITIONS_PER_MS, position_in_log(log_key, -1) + 1)

-- This removes nothing. A full Redis accepts this write, and then all other writes of the script.
redis.call('ZREMRANGEBYSCORE', log_key, '-inf', 0)
redis.call('ZADD', log_key, string.format('%d', position), counter)
redis.call('ZADD', times_key, string.format('%d', reset_at), counter)

if redis.call('ZCARD', log_key) > MAX_LOGGED_RESETS then
  local oldest = redis.call('ZRANGE', log_key, 0, 0)[1]
  redis.call('ZREM', log_key, oldest)
  redis.call('ZREM', times_key, oldest)
end
redis.call('PEXPIRE', log_key, LOG_LIFETIME_MS)
redis.call('PEXPIRE', times_key, LOG_LIFETIME_MS)
