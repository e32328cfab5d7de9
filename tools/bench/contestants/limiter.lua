-- Rate limiting for nginx as usual in production: pooled connections to Redis, one EVALSHA per
-- request, and denials cached in shared memory until the client may retry.
local redis = require("nginx.redis")
local to_hex = function(bytes)
  return (bytes:gsub(".", function(char) return string.format("%02x", char:byte()) end))
end

local Limiter = {}
Limiter.__index = Limiter

function Limiter.new(options)
  local file = assert(io.open(options.script))
  local source = file:read("*a")
  file:close()
  return setmetatable({
    source = source,
    sha = to_hex(ngx.sha1_bin(source)),
    port = options.port,
    limit = options.limit,
    window_ms = 3600000,
    pool = { pool_size = options.pool },
    pool_size = options.pool,
    policy = '"per-key";q=' .. options.limit .. ";w=3600",
  }, Limiter)
end

-- Takes the arguments of EVALSHA that follow the hash.
function Limiter:ask(...)
  local connection = redis:new()
  connection:set_timeouts(1000, 1000, 1000)
  local ok, err = connection:connect("127.0.0.1", self.port, self.pool)
  if not ok then return nil, err end
  local answer
  answer, err = connection:evalsha(self.sha, ...)
  if not answer and err and err:find("NOSCRIPT", 1, true) then
    answer, err = connection:eval(self.source, ...)
  end
  if not answer then
    connection:close()
    return nil, err
  end
  connection:set_keepalive(60000, self.pool_size)
  return answer
end

function Limiter:deny(seconds, name)
  local header = ngx.header
  header["RateLimit-Policy"] = self.policy
  header["RateLimit"] = '"' .. (name or "per-key") .. '";a=0;w=' .. seconds
  header["Retry-After"] = seconds
  header["Content-Type"] = "application/problem+json"
  ngx.status = 429
  ngx.print('{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","status":429}')
  return ngx.exit(429)
end

function Limiter:check(key)
  if not key then return end
  local denials = ngx.shared.denials
  local denied_until = denials:get(key)
  if denied_until then return self:deny(math.ceil(denied_until - ngx.now())) end
  local answer, err = self:ask(1, "limit:" .. key, self.limit, self.window_ms)
  if not answer then
    ngx.log(ngx.ERR, "redis: ", err)
    return ngx.exit(503)
  end
  local seconds = answer[3] / 1000
  if answer[1] == 0 then
    denials:set(key, ngx.now() + seconds, seconds)
    return self:deny(math.ceil(seconds))
  end
  local header = ngx.header
  header["RateLimit-Policy"] = self.policy
  header["RateLimit"] = '"per-key";a=' .. answer[2] .. ";w=" .. math.ceil(seconds)
end

return Limiter
