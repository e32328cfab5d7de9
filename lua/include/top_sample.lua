--[[
The instances that publish their busiest keys. In a small fleet, these are all instances. In a
larger fleet, they are a sample: the first instances whose heartbeats arrive after a request. The
sample is a sorted set of instances by the end of their place in it, in Unix ms.
]]
local MAX_PUBLISHERS = 256
-- A place lasts for two of the five heartbeat intervals of a TTL. A crashed instance is thus
-- replaced before its summaries expire.
local PLACE_PER_TTL = 0.4

-- Returns whether an instance is to publish. Gives it a free place, or renews its place.
local function is_publisher(sample_key, instance, ttl_ms, live_instances, now)
  if live_instances <= MAX_PUBLISHERS then
    return true
  end
  if ttl_ms == 0 then
    redis.call('ZREM', sample_key, instance)
    return false
  end

  redis.call('ZREMRANGEBYSCORE', sample_key, '-inf', now)
  local has_place = redis.call('ZSCORE', sample_key, instance)
  if not has_place and redis.call('ZCARD', sample_key) >= MAX_PUBLISHERS then
    return false
  end

  redis.call('ZADD', sample_key, now + math.floor(ttl_ms * PLACE_PER_TTL), instance)
  if redis.call('PTTL', sample_key) < ttl_ms then
    redis.call('PEXPIRE', sample_key, ttl_ms)
  end
  return true
end
