--[[
Registers a peer as live, or removes it. Returns all live peers if they have changed, or a sample
if there are too many.

KEYS[1]  sorted set of peers by the end of their lease, in Unix ms
KEYS[2]  version of that set, which changes whenever a peer is added or removed

ARGV[1]  address of the peer
ARGV[2]  lease in ms; 0 removes the peer, and needs no further arguments
ARGV[3]  version of the list that the peer has, or an empty string
ARGV[4]  maximum length of a complete list
ARGV[5]  length of a sample
ARGV[6]  and following: addresses of which the peer asks whether they are still registered

Reply    nothing after a removal, otherwise
         [1] 'list', 'unchanged' or 'sample'
         [2] 1 if the peer was not registered before, otherwise 0
         [3] the number of live peers
         [4] the version of the list
         [5] the addresses of the list or the sample
         [6] with a sample: the addresses from ARGV[6] on that are not registered
]]
--- @include "server_time"

local FIRST_ASKED_ADDRESS = 6
local VERSION_DIGITS = 16

local peers_key = KEYS[1]
local version_key = KEYS[2]
local address = ARGV[1]
local lease_ms = tonumber(ARGV[2])
local known_version = ARGV[3]
local max_listed = tonumber(ARGV[4])
local sample_size = tonumber(ARGV[5])

if lease_ms == 0 then
  redis.call('ZREM', peers_key, address)
  redis.call('DEL', version_key)
  return {}
end

local now = server_time()
local expired = redis.call('ZREMRANGEBYSCORE', peers_key, '-inf', now)
local joined = redis.call('ZADD', peers_key, now + lease_ms, address)
local live_peers = redis.call('ZCARD', peers_key)

-- A short lease must not end the longer leases of other peers.
if redis.call('PTTL', peers_key) < lease_ms * 2 then
  redis.call('PEXPIRE', peers_key, lease_ms * 2)
end

-- Unlike a counter, a hash with the time does not repeat after Redis has lost data.
local stored_version = redis.call('GET', version_key)
if not stored_version or expired > 0 or joined == 1 then
  local change = (stored_version or '') .. ' ' .. now .. ' ' .. address .. ' ' .. known_version
  stored_version = string.sub(redis.sha1hex(change), 1, VERSION_DIGITS)
end
redis.call('SET', version_key, stored_version, 'PX', lease_ms * 2)
-- The number of peers reveals changes by writers that do not maintain the version.
local version = stored_version .. ':' .. live_peers

if live_peers > max_listed then
  local unregistered = {}
  for i = FIRST_ASKED_ADDRESS, #ARGV do
    if not redis.call('ZSCORE', peers_key, ARGV[i]) then
      unregistered[#unregistered + 1] = ARGV[i]
    end
  end
  -- The peers that have renewed last are running, and differ from call to call.
  local sample = redis.call('ZRANGE', peers_key, live_peers - sample_size, -1)
  return { 'sample', joined, live_peers, version, sample, unregistered }
end

if version == known_version then
  return { 'unchanged', joined, live_peers, version, {}, {} }
end
return { 'list', joined, live_peers, version, redis.call('ZRANGE', peers_key, 0, -1), {} }
