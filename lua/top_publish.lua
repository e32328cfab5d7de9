--[[
Publishes the busiest keys of a limit on one instance.

KEYS[1]  key of the summary

ARGV[1]  the summary
ARGV[2]  its lifetime in ms

Reply    OK
]]
local summary_key = KEYS[1]
local summary = ARGV[1]
local lifetime_ms = ARGV[2]

return redis.call('SET', summary_key, summary, 'PX', lifetime_ms)
