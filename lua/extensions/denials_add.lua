--[[
Adds the denials that one process has collected to the history of one customer, and removes the
entries that have ended. `denial_entries.lua` describes the format.

KEYS[1]  the history of the customer

ARGV[1]  the milliseconds after its last denial at which an entry ends
ARGV[2]  and following, five values for each limit: its name, the number of denials, the
         milliseconds since the first and since the last denial, and the IP address of the last

Reply    none
]]
--- @include "server_time"
--- @include "denial_entries"

local VALUES_PER_LIMIT = 5

-- Processes write at different times, so the stored entry may have the later denial.
local function merge(stored, added)
  local later = stored.last_at > added.last_at and stored or added
  return {
    count = stored.count + added.count,
    first_at = math.min(stored.first_at, added.first_at),
    last_at = later.last_at,
    address = later.address,
  }
end

local history_key = KEYS[1]
local retention_ms = tonumber(ARGV[1])
local now = server_time()
local entries = read_denials(history_key, now - retention_ms)

for i = 2, #ARGV, VALUES_PER_LIMIT do
  local limit = ARGV[i]
  local added = {
    count = tonumber(ARGV[i + 1]),
    first_at = now - tonumber(ARGV[i + 2]),
    last_at = now - tonumber(ARGV[i + 3]),
    address = ARGV[i + 4],
  }
  local stored = entries[limit]
  entries[limit] = stored and merge(stored, added) or added
end

redis.call('SET', history_key, format_denials(entries), 'PX', ARGV[1])
