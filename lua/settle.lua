--[[
Corrects charges to the units that requests have really used, and releases and renews permits. The
script is best effort: a lost refund or release can only deny more requests. It ignores the
correction of a charge that a reset has removed.

KEYS   the counter of each operation, in order

ARGV   the policies (see `read_policies` in include/algorithms.lua), then for each operation its
       code and its operands. `policy` is the number of a policy, and `charged_at` is the server's
       time of the original charge, in Unix ms.

         REFUND       policy cost charged_at   gives units back
         CHARGE       policy cost charged_at   charges more units, even above the limit
         RELEASE      permit                   releases the permit of a request that has ended
         RENEW        policy permit            renews the permit of a request in flight, or
                                               registers the permit again if it was lost

Reply  the number of operations that found their counter or permit
]]
--- @include "server_time"
--- @include "reset_times"
--- @include "algorithms"

local REFUND = 'g'
local CHARGE = 'u'
local RELEASE = 'r'
local RENEW = 'n'

local CONCURRENCY = 'c'
local IS_FORCED = true

local now = server_time()
local policies, at, algorithms = read_policies(ARGV, now)
local reset_at = reset_times(now)
local settled = 0

for i = 1, #KEYS do
  local operation = ARGV[at]
  local found

  if operation == RELEASE then
    local permit = ARGV[at + 1]
    at = at + 2

    -- A release has no policy, so `read_policies` may not have loaded its algorithm.
    if not algorithms[CONCURRENCY] then
      algorithms[CONCURRENCY] = load_algorithm(CONCURRENCY, now)
    end
    found = algorithms[CONCURRENCY].release(i, permit)
  elseif operation == RENEW then
    local policy = policies[tonumber(ARGV[at + 1])]
    local permit = ARGV[at + 2]
    at = at + 3

    found = policy.algorithm.renew(i, policy, permit)
  else
    local policy = policies[tonumber(ARGV[at + 1])]
    local cost = tonumber(ARGV[at + 2])
    local charged_at = tonumber(ARGV[at + 3])
    at = at + 4

    local algorithm = policy.algorithm
    -- A charge in the millisecond of a reset may or may not be gone. It can grow, but not shrink.
    if operation == REFUND and charged_at > reset_at[i] then
      found = algorithm.refund(i, policy, cost, charged_at)
    elseif operation == CHARGE and charged_at >= reset_at[i] then
      -- The units count at the time of the original charge if possible, and otherwise from now on.
      found = algorithm.refund(i, policy, -cost, charged_at)
      if not found then
        local _, _, _, _, next_state, exists = algorithm.decide(i, policy, cost, nil, IS_FORCED)
        algorithm.charge(i, policy, next_state, cost)
        found = exists
      end
    end
  end

  if found then
    settled = settled + 1
  end
end

for _, algorithm in pairs(algorithms) do
  if algorithm.write then
    algorithm.write()
  end
end
return settled
