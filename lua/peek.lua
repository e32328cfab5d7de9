--[[
Reads one counter without charging it.

KEYS[1]  the counter

ARGV     a list with the policy of the counter (see `read_policies` in include/algorithms.lua)

Reply    [1] 1 if the counter has units, otherwise 0
         [2] remaining units
         [3] reset in ms
]]
--- @include "server_time"
--- @include "algorithms"

local policy = read_policies(ARGV, server_time())[1]
local _, remaining, _, reset, _, found = policy.algorithm.decide(1, policy, 0)
if not found or reset == 0 then
  return { 0, remaining, 0 }
end
return { 1, remaining, reset }
