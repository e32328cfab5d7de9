--[[
Reads the history of the denials of one customer.

KEYS[1]  the history of the customer

ARGV[1]  the milliseconds after its last denial at which an entry ends

Reply    a list for each entry that has not ended: the limit, the number of denials, the times of
         the first and the last in milliseconds since the Unix epoch, and the IP address of the last
]]
--- @include "server_time"
--- @include "denial_entries"

local retention_ms = tonumber(ARGV[1])

local reply = {}
for limit, entry in pairs(read_denials(KEYS[1], server_time() - retention_ms)) do
  reply[#reply + 1] = { limit, entry.count, entry.first_at, entry.last_at, entry.address }
end
return reply
