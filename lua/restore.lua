--[[
Charges units that an instance has allowed while this server was unavailable, even above the limit,
and restores counters that the server has lost. Restoring a counter twice has no effect.

KEYS   the counters

ARGV   the policies (see `read_policies` in include/algorithms.lua), then for each counter:
         the number of its policy
         the units to charge
         the remaining units that the instance knows; a counter that has more is restored
         the number of integers in the state that the instance knows
         these integers

Reply  the server's time in Unix ms, then for each counter: remaining units, reset in ms
]]
--- @include "server_time"
--- @include "algorithms"

local ARGUMENTS_BEFORE_STATE = 4
local IS_FORCED = true

local now = server_time()
local policies, at, algorithms = read_policies(ARGV, now)
local reply = { now }

for i = 1, #KEYS do
  local policy = policies[tonumber(ARGV[at])]
  local units = tonumber(ARGV[at + 1])
  local known_remaining = tonumber(ARGV[at + 2])
  local state_length = tonumber(ARGV[at + 3])
  at = at + ARGUMENTS_BEFORE_STATE

  local known_state = {}
  for n = 1, state_length do
    known_state[n] = tonumber(ARGV[at])
    at = at + 1
  end

  local algorithm = policy.algorithm
  local _, stored_remaining, _, _, _, found = algorithm.decide(i, policy, 0)
  if state_length > 0 and (not found or stored_remaining > known_remaining) then
    algorithm.restore(i, policy, known_state)
  end

  local _, remaining, _, reset, next_state = algorithm.decide(i, policy, units, nil, IS_FORCED)
  if units > 0 then
    algorithm.charge(i, policy, next_state, units)
  end
  reply[2 * i] = remaining
  reply[2 * i + 1] = reset
end

for _, algorithm in pairs(algorithms) do
  algorithm.write()
end
return reply
