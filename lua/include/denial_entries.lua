--[[
The history of the denials of one customer is a string, with one line for each limit:

    <limit> <count> <time of the first denial> <time of the last denial> <IP address of the last>

Times are milliseconds since the Unix epoch. A hash would need an additional permission, and a
sorted set takes more than 1 kB as soon as one member is longer than 64 bytes.
]]

-- Returns the entries whose last denial was after `ended_until`, by the name of their limit.
local function read_denials(key, ended_until)
  local entries = {}
  local history = redis.call('GET', key) or ''
  local line_pattern = '(%S+) (%d+) (%d+) (%d+) ([^\n]*)'
  for limit, count, first_at, last_at, address in string.gmatch(history, line_pattern) do
    if tonumber(last_at) > ended_until then
      entries[limit] = {
        count = tonumber(count),
        first_at = tonumber(first_at),
        last_at = tonumber(last_at),
        address = address,
      }
    end
  end
  return entries
end

-- Returns the string for entries such as those of `read_denials`.
local function format_denials(entries)
  local lines = {}
  for limit, entry in pairs(entries) do
    local numbers = string.format('%d %d %d', entry.count, entry.first_at, entry.last_at)
    lines[#lines + 1] = limit .. ' ' .. numbers .. ' ' .. entry.address
  end
  return table.concat(lines, '\n')
end
