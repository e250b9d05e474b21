-- The formats of the key that other libraries treat as the lock.
--
-- `read` returns the holder's id, false if the key is free, or OTHER_VALUE. `delete` also wakes the
-- other library's waiters. It does so first, so that nothing changes if that is not permitted.
local OTHER_VALUE = true
local layouts = {}

-- Runs a read command, and notes if the key has another type. Any other error is raised.
local function read_typed(command, key)
  local reply = redis.pcall(command, key.name)
  key.wrong_type = type(reply) == 'table'
  if key.wrong_type and not string.find(reply.err, 'WRONGTYPE') then call(command, key.name) end
  return reply
end

-- SET key id NX PX ttl, as in redis-py, redsync and node-redlock.
layouts.string = {
  read = function(key)
    local value = read_typed('GET', key)
    return key.wrong_type and OTHER_VALUE or value
  end,
  write = function(key, id, ttl) call('SET', key.name, id, 'PX', ttl) end,
  delete = function(key) call('DEL', key.name) end,
}

-- python-redis-lock, whose waiters pop from a list.
layouts.signal = {
  read = function(key)
    key.signal_name = next_key()
    return layouts.string.read(key)
  end,
  write = layouts.string.write,
  delete = function(key)
    call('DEL', key.signal_name)
    call('LPUSH', key.signal_name, 1)
    call('PEXPIRE', key.signal_name, 1000)
    call('DEL', key.name)
  end,
}

-- Redisson's RLock: a hash with the field `uuid:thread`, whose waiters subscribe to a channel.
layouts.hash = {
  read = function(key)
    local fields = read_typed('HLEN', key)
    if fields ~= 1 then return fields ~= 0 and OTHER_VALUE end
    local uuid = string.match(call('HKEYS', key.name)[1], '^([%x-]+):1$')
    return uuid and string.gsub(uuid, '-', '') or OTHER_VALUE
  end,
  write = function(key, id, ttl)
    local field = string.gsub(id, '^(........)(....)(....)(....)(.+)$', '%1-%2-%3-%4-%5:1')
    call('DEL', key.name)
    call('HSET', key.name, field, 1)
    call('PEXPIRE', key.name, ttl)
  end,
  delete = function(key)
    local tagged = string.find(key.name, '{', 1, true) and key.name or '{' .. key.name .. '}'
    call('PUBLISH', 'redisson_lock__channel:' .. tagged, '0')
    call('DEL', key.name)
  end,
}

-- Returns whether a key holds what no lock library writes. Any string may be a lock. So may a hash that
-- expires, if it has the one field of Redisson's RLock, or the mode of its read-write lock.
local function holds_data(key)
  if key.value ~= OTHER_VALUE or type(redis.pcall('GET', key.name)) ~= 'table' then return false end
  local mode = redis.pcall('HGET', key.name, 'mode')
  if type(mode) == 'table' or call('PTTL', key.name) == -1 then return true end
  if mode == 'read' or mode == 'write' then return false end
  -- Only Redisson's dialect needs the rights for these commands.
  local count = redis.pcall('HLEN', key.name)
  if count ~= 1 then return type(count) == 'number' end
  local field = redis.pcall('HKEYS', key.name)[1]
  return field and not string.find(field, ':%d+$')
end
