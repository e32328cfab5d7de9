--[[
Reads how far the replicas of a primary have come. WAIT would block the connection, which the checks
of limits share, and would need another permission.

KEYS[1]  a sorted set

ARGV[1]  a member of that set

Reply    [1] the score of the member, or '0' if the set lacks it
         [2] the text of INFO replication, or an empty string if INFO is not permitted
]]
local info = redis.pcall('INFO', 'replication')
return { redis.call('ZSCORE', KEYS[1], ARGV[1]) or '0', type(info) == 'string' and info or '' }
