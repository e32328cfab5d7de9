--[[
Reads a page of the usage in one period.

KEYS[1]  one of the sorted sets of a period that usage_add.lua writes
KEYS[2]  sorted set of the periods that have usage, by their expiry in Unix ms

ARGV[1]  rank of the first entry of the page; 0 is the entry with the most units
ARGV[2]  number of entries of the page
ARGV[3]  the member of KEYS[2] that stands for KEYS[1]

Reply    [1] the number of all entries
         [2] a list with the member and the units of each entry of the page, fewest units first
         [3] the time until which the period should have entries, or 0
]]
local usage_key = KEYS[1]
local periods_key = KEYS[2]
local first_rank = tonumber(ARGV[1])
local page_size = tonumber(ARGV[2])
local period = ARGV[3]

-- Negative positions count from the entry with the most units.
local from = -first_rank - page_size
local to = -first_rank - 1

return {
  redis.call('ZCARD', usage_key),
  redis.call('ZRANGE', usage_key, from, to, 'WITHSCORES'),
  tonumber(redis.call('ZSCORE', periods_key, period) or 0),
}
