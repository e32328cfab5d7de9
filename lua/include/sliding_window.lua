--[[
Counterpart of src/algorithms/sliding-window.ts, which documents the bounds. `extra` is the number of buckets. The value
in Redis is a binary string, big-endian:

    's' | index: 6 bytes | older: 4 | current: 4 | entries, oldest first: (bucket number mod 256: 1, units: 4) ...

`index` is the number of the current bucket since the Unix epoch, and `current` the units charged in it. The entries are
the earlier buckets that have charges, and `older` is their sum. Entries are only read after a new bucket has begun. A
value in another format counts as missing.
]]
if code == 's' then
  -- Locals, because table lookups would take a tenth of the time of a check.
  local pack, unpack_from, byte_at, cut = struct.pack, struct.unpack, string.byte, string.sub

  -- The values of all keys, read by the first check.
  local values
  local counters = {}

  -- Parses the value of a counter, without its expired entries.
  local function load(key, value, p)
    local here, buckets = p.here, p.extra
    -- stored: `index` in Redis; nil if all units have expired
    -- first: position in `value` of the first unexpired entry
    -- last: units of the stored bucket if a newer one has begun; they have no entry yet, but
    -- `older` includes them
    local index, older, current, stored, first, last = here, 0, 0, nil, 16, 0
    if value and #value >= 15 and #value % 5 == 0 and byte_at(value) == 115 then
      local before, sum, units = unpack_from('>I6I4I4', value, 2)
      local behind = here - before
      if behind <= 0 and behind > -buckets then
        -- The same bucket, or the clock was set back. Charges then count in the newest bucket until
        -- the clock has caught up.
        index, older, current, stored = before, sum, units, before
      elseif behind > 0 and behind < buckets then
        while first < #value and (here - byte_at(value, first)) % 256 >= buckets do
          sum = sum - unpack_from('>I4', value, first + 1)
          first = first + 5
        end
        older, stored, last = (sum > 0 and sum or 0) + units, before, units
      end
    end
    local counter = {
      index = index, older = older, current = current,
      value = value, stored = stored, first = first, last = last,
      charged = false,
    }
    counters[key] = counter
    return counter
  end

  -- -> ms until `missing` more units are available, ms until all units are (at most the window)
  local function waits(c, p, missing)
    local value, stored = c.value, c.stored
    local newest = c.index
    if c.current == 0 then
      if c.last > 0 then
        newest = stored
      elseif stored and c.first < #value then
        newest = stored - (stored - byte_at(value, #value - 4)) % 256
      else
        newest = nil
      end
    end
    -- At least 0, also for a corrupt entry.
    local reset = newest and math.max(0, math.min(p.window, (newest + p.extra) * p.length - now)) or 0
    if missing <= 0 then return 0, reset end
    local bucket = c.index
    if stored then
      for at = c.first, #value, 5 do
        missing = missing - unpack_from('>I4', value, at + 1)
        if missing <= 0 then
          bucket = stored - (stored - byte_at(value, at)) % 256
          break
        end
      end
      if missing > 0 and missing <= c.last then bucket = stored end
    end
    -- At least 1, also for a corrupt entry.
    return math.max(1, (bucket + p.extra) * p.length - now), reset
  end

  -- Whether the counter exists, possibly since an earlier check of this call.
  local function found(c) return c.stored or c.charged end

  -- Within a bucket, this writes four bytes. The key expires between one and two windows after its
  -- last charge: setting the TTL costs three times as much as keeping it, so it is set only once
  -- per `buckets` buckets.
  local function write()
    for key, c in pairs(counters) do
      local p, index, stored = c.charged, c.index, c.stored
      if p and stored == index then
        redis.call('SETRANGE', key, 11, pack('>I4', c.current))
      elseif p then
        local buckets, older, entries = p.extra, c.older, ''
        local lap = index - index % buckets
        local is_new_lap = not stored or stored - stored % buckets ~= lap
        if stored then
          entries = cut(c.value, c.first) .. (c.last > 0 and pack('>BI4', stored % 256, c.last) or '')
          if is_new_lap then
            -- Recalculate the sum, so that a corrupt one lasts for one window at most.
            older = 0
            for at = 2, #entries, 5 do older = older + unpack_from('>I4', entries, at) end
          end
        end
        local value = pack('>BI6I4I4', 115, index, older, c.current) .. entries
        if is_new_lap then
          redis.call('SET', key, value, 'PX', (lap + 2 * buckets) * p.length - now)
        else
          redis.call('SET', key, value, 'KEEPTTL')
        end
      end
    end
  end

  return {
    decide = function(i, p, cost, _, is_forced)
      if not p.here then
        -- Length of a bucket in ms, and number of the current bucket.
        p.length = math.ceil(p.window / (p.extra - 1))
        p.here = math.floor(now / p.length)
      end
      local key = KEYS[i]
      local c = counters[key]
      if not c then
        if not values then values = redis.call('MGET', unpack(KEYS)) end
        c = load(key, values[i], p)
      end
      local free = p.limit - c.older - c.current
      local need = cost > 0 and cost or 1
      if is_forced or need <= free then
        local remaining = math.max(0, free - cost)
        if cost > 0 then return true, remaining, 0, p.window, c, found(c) end
        local _, reset = waits(c, p, 0)
        return true, remaining, 0, reset, c, found(c)
      end
      local retry_after, reset = waits(c, p, need - free)
      return false, free > 0 and free or 0, cost > p.limit and p.window or retry_after, reset, c, found(c)
    end,

    charge = function(_, p, c, cost)
      -- Units above the limit count as long as all of them fit into four bytes.
      c.current = math.min(c.current + cost, 4294967295 - c.older)
      c.charged = p
    end,

    -- numbers: index, current, then number and units of each earlier bucket, oldest first
    restore = function(i, p, numbers)
      local index, older, entries = numbers[1], 0, ''
      for at = 3, #numbers, 2 do
        older = older + numbers[at + 1]
        entries = entries .. pack('>BI4', numbers[at] % 256, numbers[at + 1])
      end
      local value = pack('>BI6I4I4', 115, index, older, numbers[2]) .. entries
      local ttl = (index - index % p.extra + 2 * p.extra) * p.length - now
      redis.call('SET', KEYS[i], value, 'PX', ttl > 1 and ttl or 1)
      load(KEYS[i], value, p)
    end,

    write = write,

    -- Refunds units to the bucket in which they were charged. Has no effect if that bucket has
    -- expired. A negative cost charges more units there, if it counts and is not the current one.
    -- -> whether it has done so
    refund = function(i, p, cost, charged_at)
      -- Charges of this call are written first, because this changes the value in Redis.
      if values then
        write()
        values, counters = nil, {}
      end
      local key = KEYS[i]
      local value = redis.call('MGET', key)[1]
      if not value or #value < 15 or #value % 5 ~= 0 or byte_at(value) ~= 115 then return false end
      local index, older, current = unpack_from('>I6I4I4', value, 2)
      local length = math.ceil(p.window / (p.extra - 1))
      local bucket, here = math.floor(charged_at / length), math.floor(now / length)
      local age = index - bucket
      if age < 0 or age >= p.extra then return cost > 0 end
      if cost < 0 then
        if bucket >= here or bucket <= here - p.extra then return false end
        cost = math.max(cost, older + current - 4294967295)
      end
      if age == 0 then
        redis.call('SETRANGE', key, 11, pack('>I4', math.max(0, current - cost)))
        return true
      end
      -- The position of the bucket, or of the next one if it has no units.
      local at, units = 16, 0
      while at < #value and (index - byte_at(value, at)) % 256 > age do at = at + 5 end
      local rest = at
      if at < #value and (index - byte_at(value, at)) % 256 == age then
        units, rest = unpack_from('>I4', value, at + 1), at + 5
      end
      local left = math.max(0, units - cost)
      if left ~= units then
        local entry = left > 0 and pack('>BI4', bucket % 256, left) or ''
        local head = pack('>BI6I4I4', 115, index, math.max(0, older - units + left), current)
        redis.call('SET', key, head .. cut(value, 16, at - 1) .. entry .. cut(value, rest), 'KEEPTTL')
      end
      return true
    end,
  }
end
