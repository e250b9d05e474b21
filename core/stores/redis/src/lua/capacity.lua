-- The record of a resized semaphore. See store/queue/rules/resize.rs.
local RESIZE_RETENTION = 86400000

local function get_capacity(lock)
  local fields =
    call('HMGET', lock.state, 'capacity', 'previous_capacities', 'capacity_version', 'capacity_expires_at')
  if tonumber(fields[4] or 0) <= lock.now then return nil end
  return { capacity = tonumber(fields[1]), previous = fields[2], version = tonumber(fields[3]), expires_at = tonumber(fields[4]) }
end

local function save_capacity(lock, record)
  call('HSET', lock.state, 'capacity', int(record.capacity), 'previous_capacities', record.previous,
    'capacity_version', int(record.version), 'capacity_expires_at', int(lock.now + RESIZE_RETENTION))
  retain(lock, lock.now + RESIZE_RETENTION)
end

local function permits_mode(count, capacity) return int(count) .. '/' .. int(capacity) end
