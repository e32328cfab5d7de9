--[[
Applies an adjustment of usage to the counter of a quota, exactly once. On a cluster, the counter is
not in the slot of the ledger, so it has its own note of the adjustment.

KEYS[1]  the counter of a calendar window
KEYS[2]  the note, which exists if the adjustment has changed this counter

ARGV     a list with the policy of the counter (see `read_policies` in include/algorithms.lua), then
         the units, which are negative for a credit

Reply    the server's time in Unix ms, or 0 if the period of the policy has ended
]]
--- @include "server_time"
--- @include "algorithms"

local IS_FORCED = true

local note_key = KEYS[2]
local now = server_time()
local policies, at = read_policies(ARGV, now)
local policy = policies[1]
local algorithm = policy.algorithm
local ends_at = policy.extra
local units = tonumber(ARGV[at])

if now >= ends_at then
  return 0
end
if redis.call('GET', note_key) then
  return now
end

if units < 0 then
  algorithm.refund(1, policy, -units, now)
else
  local _, _, _, _, next_state = algorithm.decide(1, policy, units, nil, IS_FORCED)
  algorithm.charge(1, policy, next_state, units)
end
redis.call('SET', note_key, 1, 'PX', string.format('%d', ends_at - now))
algorithm.write()
return now
