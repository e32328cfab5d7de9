--[[
Writes records, and reads the records that are new to an instance. Each ID keeps the record with the
highest version.

KEYS[1]  sorted set of IDs by version. The score of the member `digest` is the sum of the versions
         of all records, each modulo DIGEST_MODULUS. Instances compare it to notice differences.
KEYS[2]  sorted set of records by version; each member is `<id> <value>`

ARGV[1]  the highest version that the instance knows
then for each record to write:
         its ID
         its version, or ASSIGN_VERSION for a new record
         its value, or REMOVE to remove this version

Reply    the digest, then for up to PAGE_SIZE records after ARGV[1], in the order of versions:
         `<id> <value>`, version
]]
--- @include "server_time"

local ASSIGN_VERSION = 0
local REMOVE = ''
local DIGEST_MEMBER = 'digest'
local DIGEST_MODULUS = 1000000000
local PAGE_SIZE = 500
local LAST_RANK = -1

local ids_key = KEYS[1]
local records_key = KEYS[2]
local known_version = tonumber(ARGV[1])

-- Returns the version of the record with this rank, or 0 if there is no such record.
local function version_at(rank)
  return tonumber(redis.call('ZRANGE', records_key, rank, rank, 'WITHSCORES')[2] or 0)
end

-- Writes or removes a record, unless a newer version is stored. Returns the change of the digest.
local function write_record(id, version, value)
  local old_version = tonumber(redis.call('ZSCORE', ids_key, id) or 0)
  if version == ASSIGN_VERSION then
    version = math.max(server_time(), version_at(LAST_RANK) + 1)
  end
  local applies = version > old_version or (version == old_version and value == REMOVE)
  if not applies then
    return 0
  end

  if old_version > 0 then
    redis.call('ZREMRANGEBYSCORE', records_key, old_version, old_version)
  end
  if value == REMOVE then
    redis.call('ZREM', ids_key, id)
    return -(old_version % DIGEST_MODULUS)
  end
  redis.call('ZADD', ids_key, version, id)
  redis.call('ZADD', records_key, version, id .. ' ' .. value)
  return version % DIGEST_MODULUS - old_version % DIGEST_MODULUS
end

-- Finds the rank of the first record that the instance does not know, by binary search.
local function first_unknown_rank()
  local high = redis.call('ZCARD', records_key)
  -- Nothing is new in most calls.
  if version_at(LAST_RANK) <= known_version then
    return high
  end

  local low = 0
  while low < high do
    local middle = math.floor((low + high) / 2)
    if version_at(middle) > known_version then
      high = middle
    else
      low = middle + 1
    end
  end
  return low
end

-- If Redis has evicted only the records, the IDs go too, so that instances restore the two sets.
if redis.call('ZCARD', records_key) == 0 then
  redis.call('DEL', ids_key)
end

local digest = tonumber(redis.call('ZSCORE', ids_key, DIGEST_MEMBER) or 0)
for at = 2, #ARGV, 3 do
  local id = ARGV[at]
  local version = tonumber(ARGV[at + 1])
  local value = ARGV[at + 2]
  digest = digest + write_record(id, version, value)
end
if #ARGV > 1 then
  redis.call('ZADD', ids_key, digest, DIGEST_MEMBER)
end

local first = first_unknown_rank()
local page = redis.call('ZRANGE', records_key, first, first + PAGE_SIZE - 1, 'WITHSCORES')
return { digest, unpack(page) }
