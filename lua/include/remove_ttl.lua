-- Removes the TTL of a key, if it has one. A user without the permission for PERSIST leaves it.
local function remove_ttl(key)
  if redis.call('PTTL', key) > 0 then
    redis.pcall('PERSIST', key)
  end
end
