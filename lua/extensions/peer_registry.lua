--[[
Registers a peer as live, or removes it. Returns all live peers if they have changed.

KEYS[1]  sorted set of peers by the end of their TTL, in Unix ms
KEYS[2]  version of that set, which changes whenever a peer is added or removed

ARGV[1]  address of the peer
ARGV[2]  TTL in ms; 0 removes the peer, and needs no further arguments
ARGV[3]  version of the list that the peer has, or an empty string

Reply    nothing after a removal, otherwise
         [1] 1 if the peer was not registered before, otherwise 0
         [2] the version of the list
         [3] the addresses of the list, or none if the peer has this version
         [4] the end of the TTL before this call, or 0. Another process may have stored it.
         [5] the end of the TTL now
]]
--- @include "server_time"

local VERSION_DIGITS = 16

local peers_key = KEYS[1]
local version_key = KEYS[2]
local address = ARGV[1]
local ttl_ms = tonumber(ARGV[2])
local known_version = ARGV[3]

if ttl_ms == 0 then
  redis.call('ZREM', peers_key, address)
  redis.call('DEL', version_key)
  return {}
end

local now = server_time()
local expired = redis.call('ZREMRANGEBYSCORE', peers_key, '-inf', now)
local former_expiry = tonumber(redis.call('ZSCORE', peers_key, address)) or 0
local expiry = now + ttl_ms
local joined = redis.call('ZADD', peers_key, expiry, address)

-- The expiry of the set is only ever extended, because other peers may have longer TTLs.
if redis.call('PTTL', peers_key) < ttl_ms * 2 then
  redis.call('PEXPIRE', peers_key, ttl_ms * 2)
end

-- The version is a hash that includes the time. A counter would start again after Redis has lost
-- data, and a peer could then take a different list for the one that it has.
local version = redis.call('GET', version_key)
if not version or expired > 0 or joined == 1 then
  local change = (version or '') .. ' ' .. now .. ' ' .. address .. ' ' .. known_version
  version = string.sub(redis.sha1hex(change), 1, VERSION_DIGITS)
end
redis.call('SET', version_key, version, 'PX', ttl_ms * 2)

if version == known_version then
  return { joined, version, {}, former_expiry, expiry }
end
return { joined, version, redis.call('ZRANGE', peers_key, 0, -1), former_expiry, expiry }
