--[[
Removes all units of one counter, and leaves the time of the reset in it (see
include/reset_header.lua). A counter of permits is deleted: a late release cannot harm it.

KEYS[1]  the counter

ARGV     a list with the policy of the counter (see `read_policies` in include/algorithms.lua)

Reply    [1] the server's time in Unix ms
         [2] 1 if the counter had units, otherwise 0
]]
--- @include "server_time"
--- @include "algorithms"

local TOKEN_BUCKET = 't'
-- The units of a window end within two windows.
local WINDOWS_KEPT = 2

local key = KEYS[1]
local now = server_time()
local policy = read_policies(ARGV, now)[1]
if policy.algorithm.has_permits then
  return { now, redis.call('DEL', key) }
end

local _, _, _, units_end_in = policy.algorithm.decide(1, policy, 0)
local kept_ms = WINDOWS_KEPT * policy.window
if ARGV[2] == TOKEN_BUCKET then
  -- A large burst or debt takes longer to refill.
  kept_ms = math.max(kept_ms, redis.call('PTTL', key))
end

-- A full Redis accepts this write, and then all other writes of the script. DEL would not do: while
-- a slot moves, its old node refuses all commands for a key that it does not have anymore.
redis.call('PEXPIRE', key, kept_ms)
redis.call('SET', key, string.format('r:%d:%d:', now, now + kept_ms), 'PX', kept_ms)
return { now, units_end_in > 0 and 1 or 0 }
