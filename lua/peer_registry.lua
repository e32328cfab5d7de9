--[[
Registers a peer as live, or removes it. Returns all live peers.

KEYS[1]  sorted set of peers by the end of their lease, in Unix ms

ARGV[1]  address of the peer
ARGV[2]  lease in ms; 0 removes the peer

Reply    [1] 1 if the peer was not registered before, otherwise 0
         [2] the addresses of all live peers
]]
--- @include "server_time"

local peers_key = KEYS[1]
local address = ARGV[1]
local lease_ms = tonumber(ARGV[2])

local now = server_time()
redis.call('ZREMRANGEBYSCORE', peers_key, '-inf', now)

local joined = 0
if lease_ms > 0 then
  joined = redis.call('ZADD', peers_key, now + lease_ms, address)
  redis.call('PEXPIRE', peers_key, lease_ms * 2)
else
  redis.call('ZREM', peers_key, address)
end
return { joined, redis.call('ZRANGE', peers_key, 0, -1) }
