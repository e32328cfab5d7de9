-- The two limits of the README for nginx: one by API key, and one by IP address. A single EVALSHA
-- checks both limits. Connections and denials are handled as in limiter.lua.
local Limiter = require("limiter")

local WINDOW_MS = 60000
local NAMES = { "per-key", "per-address" }

local TwoLimits = setmetatable({}, Limiter)
TwoLimits.__index = TwoLimits

function TwoLimits.new(options)
  local self = setmetatable(Limiter.new(options), TwoLimits)
  self.per_address = options.per_address
  self.policy = ('"per-key";q=%d;w=60, "per-address";q=%d;w=60'):format(self.limit, self.per_address)
  return self
end

function TwoLimits:check(api_key)
  local address = ngx.var.remote_addr
  local keys = { "per-key:" .. (api_key or address), "per-address:" .. address }
  local denials = ngx.shared.denials
  for i, key in ipairs(keys) do
    local denied_until = denials:get(key)
    if denied_until then return self:deny(math.ceil(denied_until - ngx.now()), NAMES[i]) end
  end

  local answer, err = self:ask(2, keys[1], keys[2], WINDOW_MS, self.limit, self.per_address)
  if not answer then
    ngx.log(ngx.ERR, "redis: ", err)
    return ngx.exit(503)
  end
  local denier, seconds = answer[1], answer[2] / 1000
  local reset = math.ceil(seconds)
  if denier > 0 then
    denials:set(keys[denier], ngx.now() + seconds, seconds)
    return self:deny(reset, NAMES[denier])
  end
  local header = ngx.header
  header["RateLimit-Policy"] = self.policy
  header["RateLimit"] =
    ('"per-key";a=%d;w=%d, "per-address";a=%d;w=%d'):format(answer[3], reset, answer[4], reset)
end

return TwoLimits
