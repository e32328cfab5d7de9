--[[
Stores when customers have last sent a request, and since when these times are complete. A call can
be repeated, because times only grow. All times are in Unix ms.

KEYS[1]  sorted set of the IDs of customers by the time of their last request. It also has the
         members `since`, the time from which no request is missing, and `called`, the time of the
         last call. They are in this set so that no loss or eviction can leave them behind.
KEYS[2]  the run of the server at the last call, as `store_run` keeps it

ARGV[1]  the end of the latest gap that the process knows, or 0
ARGV[2]  ID of the run of the server whose takeover the process has seen with its watermark, or ''.
         ARGV[1] then says whether the takeover has lost data.
then for each customer:
         the time of its last request
         its ID

Reply    the score of `since`
]]
--- @include "server_time"
--- @include "store_run"

local DAY_MS = 24 * 60 * 60 * 1000
local LIFETIME_MS = 100 * DAY_MS
-- Each process calls once an hour. After a longer silence, an older release may have served the
-- customers, or the data may come from an old file.
local MAX_SILENCE_MS = DAY_MS
local MAX_REMOVALS = 100

local uses_key = KEYS[1]
local server_key = KEYS[2]
local gap_end = tonumber(ARGV[1])
local followed_run = ARGV[2]

local now = server_time()
local kept_from = now - LIFETIME_MS
local since = tonumber(redis.call('ZSCORE', uses_key, 'since') or now)
local called_at = tonumber(redis.call('ZSCORE', uses_key, 'called') or 0)
local may_be_older = store_run(server_key, now) and followed_run ~= server_run().id
if may_be_older or now - called_at > MAX_SILENCE_MS then
  since = now
end
since = math.max(since, gap_end, kept_from)

local scores = { since, 'since', now, 'called' }
for at = 3, #ARGV do
  scores[at + 2] = ARGV[at]
end
redis.call('ZADD', uses_key, 'GT', unpack(scores))

for _ = 1, MAX_REMOVALS do
  local oldest = redis.call('ZRANGE', uses_key, 0, 0, 'WITHSCORES')
  if tonumber(oldest[2]) >= kept_from then
    break
  end
  redis.call('ZREM', uses_key, oldest[1])
end
return since
