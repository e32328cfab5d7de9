--[[
Renews the mark that a process keeps on this server. If the server has an older mark than it has
confirmed, it has gone back in time. After that or after a restart, the mark is left as it is, so
that the process finds it again if this reply is lost.

KEYS[1]  sorted set of processes by the time of their mark, in Unix ms

ARGV[1]  name of the process
ARGV[2]  time of the last mark that the server has confirmed, or 0
ARGV[3]  ID of the run of the server that has confirmed it, or an empty string

Reply    [1] time of the mark before this call, or 0
         [2] time of the mark after this call, or 0
         [3] ID of this run of the server, or an empty string if INFO is not permitted
]]
--- @include "server_time"

local MARK_LIFETIME_MS = 24 * 60 * 60 * 1000
-- With `volatile-ttl`, a long lifetime lets Redis evict counters first.
local KEY_LIFETIME_MS = 30 * MARK_LIFETIME_MS

local marks_key = KEYS[1]
local process = ARGV[1]
local confirmed_at = tonumber(ARGV[2])
local known_run = ARGV[3]

local info = redis.pcall('INFO', 'server')
local run = type(info) == 'string' and string.match(info, 'run_id:(%w+)') or ''
local is_other_run = run ~= '' and known_run ~= '' and run ~= known_run

local found_at = tonumber(redis.call('ZSCORE', marks_key, process) or 0)
if found_at < confirmed_at or is_other_run then
  return { found_at, found_at, run }
end

-- Marks grow even if the clock is set back. `pcall` ignores the error of a read-only replica, after
-- which the client would reconnect and run this script again.
local now = server_time()
local marked_at = math.max(now, found_at + 1)
local added = redis.pcall('ZADD', marks_key, string.format('%d', marked_at), process)
if type(added) == 'table' then
  return { found_at, found_at, run }
end

redis.call('PEXPIRE', marks_key, KEY_LIFETIME_MS)
if added == 1 then
  redis.call('ZREMRANGEBYSCORE', marks_key, '-inf', string.format('%d', now - MARK_LIFETIME_MS))
end
return { found_at, marked_at, run }
