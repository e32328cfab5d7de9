-- The load of wrk. Arguments: a file of URLs that are requested in round-robin order, with the API
-- key after the question mark; the mean delay before a request in milliseconds, or 0: many
-- connections with delays result in an even load; the number of connections; a file with the text
-- of a request, in whose header {path}, {client} and {address} are replaced. The URLs share 5,000
-- IP addresses. With a delay, all connections are open before the first request. Prints one line at
-- the end: BENCH and the results, with latencies in microseconds.
local requests, at = {}, 0
-- The time to open one connection. A longer wait would add idle time to the measurement.
local CONNECT_MS = 1
local ADDRESSES = 5000

function init(args)
  local pause, connections = tonumber(args[2]), tonumber(args[3])
  local opening = connections
  -- If this function exists, wrk calls it before each request, including the first one of a
  -- connection.
  if pause > 0 then
    delay = function()
      opening = opening - 1
      return math.random(0, 2 * pause) + (opening >= 0 and connections * CONNECT_MS or 0)
    end
  end
  local file = assert(io.open(args[4], "rb"))
  local header, body = file:read("*a"):match("^(.-\r\n\r\n)(.*)$")
  file:close()
  for url in io.lines(args[1]) do
    local path, key = url:match("^%w+://[^/]+(.*%?(.*))")
    local host = #requests % ADDRESSES
    -- RFC 2544 reserves these addresses for benchmarks.
    local address = string.format("198.18.%d.%d", math.floor(host / 256), host % 256)
    local values = { path = path, client = key, address = address }
    requests[#requests + 1] = header:gsub("{(%l+)}", values) .. body
  end
end

function request()
  at = at % #requests + 1
  return requests[at]
end

function done(summary, latency)
  local errors = summary.errors
  print(string.format("BENCH %d %d %d %d %d %d",
    summary.requests, summary.duration, errors.status, errors.connect + errors.read + errors.write + errors.timeout,
    latency:percentile(50), latency:percentile(99)))
end
