--[[
Writes records, and then reads a page of records. Each ID keeps the record with the highest version,
and of equal versions the record with the highest fingerprint. Several IDs can have the same
version, because instances also write back what they have received from peers.

KEYS[1]  sorted set of IDs by version. The scores of two more members are the digest of all records,
         and the number of records that repairs have changed. See also include/restore_notice.lua.
KEYS[2]  sorted set of records by version; each member is `<id> <value>`

ARGV[1]  the version of the record at the cursor, or 0
ARGV[2]  the member of that record, or an empty string
ARGV[3]  'newer' to read the page after the cursor, or 'older' for the page that ends at the cursor
ARGV[4]  the highest version that the instance has seen. Redis may have lost that version.
ARGV[5]  the ID of the canary, a record that Redis has stored earlier, or an empty string
ARGV[6]  the version of the canary, or 0
ARGV[7]  the number of records of the instance if it is repairing a loss, or else 0
then for each record to write:
         its ID
         its version, or ASSIGN_VERSION for a new record
         its value, or REMOVE to remove this version
         the newest version that it may replace. If Redis has a newer one, it skips the write.

Reply    the digest
         the time of the server
         1 if Redis has neither that version of the canary nor a newer version, or else 0
         the number of writes that have changed a record
         the number of records that repairs have written back or removed so far
         the milliseconds for which the notice of a restore still applies, or 0
         a list with `<id> <value>` and the version of each record that made it skip a new record
         then for up to PAGE_SIZE records, in the order of KEYS[2]: `<id> <value>`, version
]]
--- @include "restore_notice"
--- @include "server_time"

local ASSIGN_VERSION = 0
local REMOVE = ''
local DELETED = 'null'
local BLOCK_PREFIX = 'b:'
local ROTATION_PREFIX = 'r:'
local NEWER = 'newer'
local FIRST_WRITE = 8
local ARGUMENTS_PER_WRITE = 4
local PAGE_SIZE = 500
local LAST_RANK = -1

-- `record-order.ts` has the same three constants, and explains them.
local VERSIONS_PER_MS = 1024
local FINGERPRINT_DIGITS = 12
local DIGEST_MODULUS = 281474976710656

-- The sum of all fingerprints. Instances compare it to notice differences.
local DIGEST_MEMBER = 'fingerprints'
-- While this number grows, an instance is repairing the records, and the others wait for it.
local REPAIRED_MEMBER = 'repaired'

local ids_key = KEYS[1]
local records_key = KEYS[2]
local cursor_version = tonumber(ARGV[1])
local cursor_member = ARGV[2]
local direction = ARGV[3]
local seen_version = math.max(tonumber(ARGV[4]), cursor_version)
local canary_id = ARGV[5]
local canary_version = tonumber(ARGV[6])
local expected_count = tonumber(ARGV[7])

local digest = 0

local function score_of(member)
  return tonumber(redis.call('ZSCORE', ids_key, member))
end

-- Returns the version and the member of the record with this rank, or 0 if there is none.
local function record_at(rank)
  local found = redis.call('ZRANGE', records_key, rank, rank, 'WITHSCORES')
  return tonumber(found[2] or 0), found[1]
end

local function id_of(member)
  return string.sub(member, 1, string.find(member, ' ', 1, true) - 1)
end

local function fingerprint_of(version, member)
  local text = string.format('%d %s', math.floor(version * VERSIONS_PER_MS), member)
  return tonumber(string.sub(redis.sha1hex(text), 1, FINGERPRINT_DIGITS), 16)
end

-- Adds a record to the digest if `sign` is 1, and subtracts it if `sign` is -1.
local function add_to_digest(sign, version, member)
  digest = (digest + sign * fingerprint_of(version, member)) % DIGEST_MODULUS
end

local function store_digest()
  redis.call('ZADD', ids_key, digest, DIGEST_MEMBER)
end

-- Compares bytes, as a sorted set does. The operator `>` depends on the locale of the server.
local function sorts_after(text, other)
  if text == other then
    return false
  end
  for at = 1, math.min(#text, #other) do
    local difference = string.byte(text, at) - string.byte(other, at)
    if difference ~= 0 then
      return difference > 0
    end
  end
  return #text > #other
end

-- Finds the rank of the first record after this version and member, by binary search.
local function rank_after(version, member)
  local function is_after(rank)
    local its_version, its_member = record_at(rank)
    if its_version ~= version then
      return its_version > version
    end
    return its_member ~= nil and sorts_after(its_member, member)
  end

  local high = redis.call('ZCARD', records_key)
  -- Nothing is new in most calls.
  if not is_after(LAST_RANK) then
    return high
  end

  local low = 0
  while low < high do
    local middle = math.floor((low + high) / 2)
    if is_after(middle) then
      high = middle
    else
      low = middle + 1
    end
  end
  return low
end

-- Returns the version and the member of the record with this ID, or 0 if there is none.
local function find_record(id)
  local indexed_version = score_of(id)
  if indexed_version == nil then
    return 0, nil
  end

  local version, member = record_at(rank_after(indexed_version, id .. ' '))
  if member == nil or id_of(member) ~= id then
    return 0, nil
  end
  return version, member
end

-- Returns a version above all that Redis or the instance has seen.
local function next_version()
  local last_version = record_at(LAST_RANK)
  return math.max(server_time(), math.max(last_version, seen_version) + 1 / VERSIONS_PER_MS)
end

-- Writes or removes a record, unless the stored record wins. Returns whether that was a change.
local function write_record(id, version, value, replaces_up_to)
  local member = id .. ' ' .. value
  local old_version, old_member = 0, nil
  if score_of(id) ~= nil then
    -- Another instance has written the same record back. This check costs less than the search.
    if tonumber(redis.call('ZSCORE', records_key, member)) == version then
      return false
    end
    old_version, old_member = find_record(id)
  end
  if version < old_version or replaces_up_to < old_version then
    return false
  end
  if version == old_version and value ~= REMOVE then
    if fingerprint_of(version, member) <= fingerprint_of(version, old_member) then
      return false
    end
  end

  -- A full Redis accepts this write, and then all other writes of the script. Of the new records,
  -- only revocations get this exception, so that an import cannot exceed the memory.
  local prefix = string.sub(id, 1, #BLOCK_PREFIX)
  local is_revocation = value == DELETED or prefix == BLOCK_PREFIX or prefix == ROTATION_PREFIX
  if old_member ~= nil or value == REMOVE or is_revocation then
    redis.call('ZREM', ids_key, id)
  end
  if value ~= REMOVE then
    redis.call('ZADD', ids_key, version, id)
    redis.call('ZADD', records_key, version, member)
    add_to_digest(1, version, member)
  end
  if old_member == nil then
    return value ~= REMOVE
  end

  -- The old record goes last: while a slot moves, its old node refuses to write to an emptied key.
  if old_member ~= member then
    redis.call('ZREM', records_key, old_member)
  end
  add_to_digest(-1, old_version, old_member)
  return true
end

-- Computes the IDs and the digest from all records.
local function rebuild_ids()
  local all = redis.call('ZRANGE', records_key, 0, LAST_RANK, 'WITHSCORES')
  for at = 1, #all, 2 do
    local member = all[at]
    local version = tonumber(all[at + 1])
    redis.call('ZADD', ids_key, version, id_of(member))
    add_to_digest(1, version, member)
  end
  store_digest()
end

-- Returns true if it has deleted the sorted set of IDs.
local function load_digest()
  -- If Redis has evicted only the records, the IDs go too, so that instances restore the two sets.
  if redis.call('ZCARD', records_key) == 0 then
    redis.call('DEL', ids_key)
    return true
  end

  local stored_digest = score_of(DIGEST_MEMBER)
  if stored_digest == nil then
    -- Redis has evicted the IDs.
    rebuild_ids()
    return
  end
  digest = stored_digest
end

-- Returns the members and scores of the page after the cursor, or of the page that ends there.
local function read_page()
  local first = rank_after(cursor_version, cursor_member)
  local last = first + PAGE_SIZE - 1
  if direction ~= NEWER then
    last = first - 1
    first = math.max(0, first - PAGE_SIZE)
  end

  -- ZRANGE would count a negative rank from the end.
  if last < 0 then
    return {}
  end
  return redis.call('ZRANGE', records_key, first, last, 'WITHSCORES')
end

local notice_ends_at = read_notice(ids_key)
local has_deleted_ids = load_digest()
local has_lost = (score_of(canary_id) or 0) < canary_version
local repaired_before = score_of(REPAIRED_MEMBER) or 0

local changes = 0
local repaired = repaired_before
local conflicts = {}
for at = FIRST_WRITE, #ARGV, ARGUMENTS_PER_WRITE do
  local id = ARGV[at]
  local version = tonumber(ARGV[at + 1])
  local is_repair = version ~= ASSIGN_VERSION
  if not is_repair then
    version = next_version()
  end

  if write_record(id, version, ARGV[at + 2], tonumber(ARGV[at + 3])) then
    changes = changes + 1
    if is_repair then
      repaired = repaired + 1
    end
  elseif not is_repair then
    local _, member = find_record(id)
    conflicts[#conflicts + 1] = member
    conflicts[#conflicts + 1] = redis.call('ZSCORE', ids_key, id)
  end
end
if changes > 0 then
  store_digest()
end
if repaired > repaired_before then
  redis.call('ZADD', ids_key, repaired, REPAIRED_MEMBER)
end

local now = server_time()
local notice_ms = remaining_of_notice(notice_ends_at, now)
-- An instance may still be repairing long after another instance has written everything back.
local lacks_records = expected_count > 0 and redis.call('ZCARD', records_key) < expected_count
if has_lost or lacks_records then
  notice_ms = NOTICE_MS
  write_notice(ids_key, now + notice_ms)
elseif has_deleted_ids and notice_ms > 0 then
  write_notice(ids_key, notice_ends_at)
end

local lost = has_lost and 1 or 0
return { digest, now, lost, changes, repaired, notice_ms, conflicts, unpack(read_page()) }
