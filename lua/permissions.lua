--[[
Checks that the server has every command of the other scripts, and that the user may run it. It
leaves no data in Redis.

KEYS[1]  a key that is not a counter

ARGV     none

Reply    [1] names of the commands that the user may not run
         [2] names of the commands that may not access the key
         [3] names of the commands that the server lacks, or does not offer to scripts
]]
local key = KEYS[1]
local denied_commands = {}
local commands_without_access = {}
local missing_commands = {}

local function contains(text, part)
  return string.find(text, part, 1, true)
end

-- Runs a command, and notes its name if Redis denies it. The wording of the errors depends on the
-- version of Redis. Other errors also speak of access to a key, such as that of a slot that moves.
local function try(name, ...)
  local reply = redis.pcall(name, ...)
  local message = type(reply) == 'table' and reply.err or ''
  if contains(message, 'run this command') or contains(message, 'permissions to run') then
    denied_commands[#denied_commands + 1] = name
  elseif contains(message, "can't access") or contains(message, 'permissions to access') then
    commands_without_access[#commands_without_access + 1] = name
  elseif contains(message, 'command called from') or contains(message, 'allowed from script') then
    missing_commands[#missing_commands + 1] = name
  end
end

try('TIME')
try('SET', key, 0, 'PX', 1000)
try('GET', key)
try('MGET', key)
try('SETRANGE', key, 0, '0')
try('PTTL', key)
try('PEXPIRE', key, 1000)
try('DEL', key)
try('ZADD', key, 1, 'm')
try('PEXPIRE', key, 1000)
try('ZSCORE', key, 'm')
try('ZCARD', key)
try('ZSCAN', key, 0)
try('ZRANGE', key, 0, 0)
try('ZREMRANGEBYSCORE', key, 2, 3)
try('ZREM', key, 'm')
return { denied_commands, commands_without_access, missing_commands }
