-- Marks a period as incomplete, as `UsageLosses.add` does. A period has one mark at a time, and
-- gets another one only after an operator has acknowledged the previous mark.
local function mark_lost_usage(losses_key, period, now)
  local loss = 'period ' .. period
  local number = 1
  while redis.call('ZSCORE', losses_key, 'acknowledged ' .. period .. ' ' .. loss) do
    number = number + 1
    loss = 'period ' .. number .. ' ' .. period
  end

  if not redis.call('ZSCORE', losses_key, loss) then
    redis.call('ZADD', losses_key, now, loss)
  end
end
