--[[
Reads some entries of a set of usage.

KEYS[1]  the set

ARGV     the members

Reply    a list with the score of each member, or 0 if the set lacks it
]]
local scores = {}
for at = 1, #ARGV do
  scores[at] = redis.call('ZSCORE', KEYS[1], ARGV[at]) or 0
end
return scores
