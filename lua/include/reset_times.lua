--- @include "reset_header"

--[[
Returns for each of the KEYS when it was reset, in Unix ms, or -1. A reset in the future does not
count: the clock was set back, and all new charges would seem older than the reset.
]]
local function reset_times(now)
  local times = {}
  -- Unlike GET, MGET does not fail for a key of another type.
  for i, value in ipairs(redis.call('MGET', unpack(KEYS))) do
    local _, reset = split_reset(value)
    local is_in_effect = reset and reset.at <= now and now < reset.kept_until
    times[i] = is_in_effect and reset.at or -1
  end
  return times
end
