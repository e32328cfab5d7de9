--[[
Reads a page of the usage in one period.

KEYS[1]  sorted set of key IDs by units, as usage_add.lua writes it

ARGV[1]  rank of the first entry of the page; 0 is the entry with the most units
ARGV[2]  number of entries of the page

Reply    [1] the number of all entries
         [2] a list with the key ID and the units of each entry of the page, fewest units first
]]
local usage_key = KEYS[1]
local first_rank = tonumber(ARGV[1])
local page_size = tonumber(ARGV[2])

-- Negative positions count from the entry with the most units.
local from = -first_rank - page_size
local to = -first_rank - 1

return {
  redis.call('ZCARD', usage_key),
  redis.call('ZRANGE', usage_key, from, to, 'WITHSCORES'),
}
