-- What INFO says about the running server. Without the permission for INFO, nothing is known.
local MAX_FIELD_LENGTH = 64

-- Returns the value of a field of INFO, or '' if the field cannot be read.
local function info_field(section, name)
  local text = redis.pcall('INFO', section)
  local at = type(text) == 'string' and string.find(text, name .. ':', 1, true)
  if not at then
    return ''
  end
  local first = at + #name + 1
  return string.match(string.sub(text, first, first + MAX_FIELD_LENGTH), '(%-?%w+)')
end

local current_run = nil

-- Returns `id`, which each start of the server changes, and `aof`, which is '1' if the server
-- writes an AOF and '0' if it does not.
local function server_run()
  if not current_run then
    local id = info_field('server', 'run_id')
    current_run = { id = id, aof = info_field('persistence', 'aof_enabled') }
  end
  return current_run
end

-- Whether the server has its data from its own files, as opposed to another primary.
local function is_original_primary()
  return info_field('replication', 'role') == 'master'
    and info_field('replication', 'second_repl_offset') == '-1'
end
