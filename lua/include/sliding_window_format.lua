--[[
The value of a sliding window in Redis is a binary string with big-endian numbers. A value in
another format counts as missing.

    header   's'      1 byte
             index    6 bytes   number of the newest bucket since the Unix epoch
             older    4 bytes   sum of the units of all entries
             current  4 bytes   units that were charged in the newest bucket
    entries  bucket   1 byte    number of an earlier bucket that has charges, modulo 256
             units    4 bytes   units that were charged in that bucket

The oldest entry comes first. Positions count from 1 as in Lua; offsets count from 0 as in Redis.
]]
local TAG = 115 -- 's'
local HEADER_FORMAT = '>BI6I4I4'
local HEADER_BYTES = 15
-- The three numbers of the header, without the tag.
local NUMBERS_FORMAT = '>I6I4I4'
local NUMBERS_POSITION = 2
-- The offset of `current` is a string, because Redis converts strings faster than numbers.
local CURRENT_OFFSET = '11'
local UNITS_FORMAT = '>I4'
local ENTRY_FORMAT = '>BI4'
local ENTRY_BYTES = 5
local FIRST_ENTRY_POSITION = 16
local BUCKET_MODULUS = 256
