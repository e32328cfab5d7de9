--[[
Keeps the timer of a recovery, so that all instances end it together (see node-recovery.ts).

A recovery lasts as long as the longest duration that an instance has asked for. An instance that
has just started may take the fleet for small, and must not end the recovery for the others.

KEYS[1]  the timer: its start by the server's time in Unix ms, its duration in ms, its first phase

ARGV[1]  duration of a recovery in ms, for the fleet that the instance knows
ARGV[2]  the first phase that the instance needs: `restoring`, `charging`, or `serving` for none

Reply    [1] ms until the recovery ends, or 0 if there is no recovery
         [2] duration of the whole recovery in ms
         [3] 1 if its first phase is `restoring`, otherwise 0
]]
--- @include "server_time"

local NO_RECOVERY = { 0, 0, 0 }

local timer_key = KEYS[1]
local wanted_duration = tonumber(ARGV[1])
local wanted_phase = ARGV[2]

local now = server_time()
local timer = redis.call('GET', timer_key) or ''
local started_at, duration, first_phase = string.match(timer, '^(%d+) (%d+) (%w+)$')
started_at = tonumber(started_at or 0)
duration = tonumber(duration or 0)

local is_running = started_at <= now and now < started_at + duration
if not is_running then
  if wanted_phase == 'serving' then
    return NO_RECOVERY
  end
  duration = 0
end

-- Restores must precede charges, so a loss starts a recovery over that has only charged so far.
if not is_running or (wanted_phase == 'restoring' and first_phase ~= 'restoring') then
  started_at = now
  first_phase = wanted_phase
end
duration = math.max(duration, wanted_duration)
local ends_in = started_at + duration - now

-- `pcall` ignores the error of a read-only replica, after which the client would reconnect and run
-- this script again.
timer = string.format('%d %d %s', started_at, duration, first_phase)
redis.pcall('SET', timer_key, timer, 'PX', ends_in)

return { ends_in, duration, first_phase == 'restoring' and 1 or 0 }
