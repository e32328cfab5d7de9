--[[
The algorithm of sliding-window.redis.lua for several keys. A denied request charges no key.
KEYS   one key for each limit
ARGV   the window in milliseconds, then the limit of each key
Reply  {0, milliseconds until the window ends, the remainder of each key...},
       or {position of the key that denies, milliseconds until the client may retry}
]]
local window = tonumber(ARGV[1])
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local number = math.floor(now / window)
local left = window - now % window
local reply, rollovers = { 0, left }, {}
for i, key in ipairs(KEYS) do
  local limit = tonumber(ARGV[i + 1])
  local state = redis.call('HMGET', key, 'w', 'c', 'p')
  local seen, current, previous = tonumber(state[1]), tonumber(state[2]), tonumber(state[3])
  if seen ~= number then
    current, previous = 0, seen == number - 1 and current or 0
    rollovers[i] = previous
  end
  local used = previous * left / window + current
  if used + 1 > limit then
    if current < limit then left = left - math.floor((limit - 1 - current) * window / previous) end
    return { i, left }
  end
  reply[i + 2] = math.floor(limit - used - 1)
end
for i, key in ipairs(KEYS) do
  if rollovers[i] then
    redis.call('HSET', key, 'w', number, 'c', '1', 'p', rollovers[i])
    redis.call('PEXPIRE', key, window * 2)
  else
    redis.call('HINCRBY', key, 'c', '1')
  end
end
return reply
