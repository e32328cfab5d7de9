-- Remembers which server has had the data, in a sorted set that usage_watch.lua describes.
--- @include "server_run"

local RUN_ID_LENGTH = 40

-- Stores the run of the server. Returns the time of the previous call if another server has taken
-- over since then without continuing its AOF.
local function store_run(server_key, now)
  local run = server_run()
  if run.id == '' then
    return nil
  end

  local previous = redis.call('ZRANGE', server_key, 0, 0, 'WITHSCORES')
  local current = run.id .. run.aof
  -- The old run goes last: while a slot moves, its old node refuses to write to an emptied key.
  redis.call('ZADD', server_key, now, current)
  if #previous > 0 and previous[1] ~= current then
    redis.call('ZREM', server_key, previous[1])
  end
  if #previous == 0 or string.sub(previous[1], 1, RUN_ID_LENGTH) == run.id then
    return nil
  end

  local had_aof = string.sub(previous[1], RUN_ID_LENGTH + 1, RUN_ID_LENGTH + 1) == '1'
  if had_aof and run.aof == '1' and is_original_primary() then
    return nil
  end
  return tonumber(previous[2])
end
