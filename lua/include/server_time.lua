--[[
Returns the whole milliseconds since the Unix epoch, by the clock of this Redis server. Decisions
therefore do not depend on the clocks of instances.
]]
local function server_time()
  local time = redis.call('TIME')
  local seconds = tonumber(time[1])
  local microseconds = tonumber(time[2])
  return seconds * 1000 + math.floor(microseconds / 1000)
end
