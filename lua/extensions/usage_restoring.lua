--[[
Lists a running restore as an unaccounted process, because any period may still lack rows. All
periods are therefore marked until the restore has finished. See usage_watch.lua.

KEYS[1]  sorted set of unaccounted processes

ARGV[1]  the time in Unix ms, or 0 if the restore has finished

Reply    1
]]
--- @include "unaccounted_usage"

local unaccounted_key = KEYS[1]
local now = ARGV[1]
-- The name of a real process is hexadecimal.
local PROCESS = 'restore'

if tonumber(now) == 0 then
  clear_unaccounted(unaccounted_key, PROCESS)
else
  add_unaccounted(unaccounted_key, PROCESS, 0, now)
end
return 1
