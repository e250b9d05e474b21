-- A lock's keys, holders and tombstones. LAYOUT, DUAL and DUAL_LAYOUT come from the client's URL.
--
--   lock key    holds the exclusive holder's attempt id, or SHARED_MARKER. It expires with the last
--               holder. A lease is live only while this key confirms it.
--   state       hash: `permits`, `retained_until`, `<attempt>:holder` for each holder, and the waiters
--   holders     sorted set: attempt id by expiry
--   queue       sorted set, see queue.lua
--   tombstones  expiring set of ended attempt ids
--   last token  the highest fencing token of the hash slot
--   second key  with `dual=`, another library's lock key, which is held together with the first
--
-- An uncontended exclusive lock has a thin form, as in a JVM: only the lock key, and a string as the
-- state, `<attempt> <token> <lock-delay> <client>`. It has no time, because the state expires exactly
-- RETENTION after the lease. Any write other than a shortcut converts it to the full form above. In
-- either form, a released lock leaves no key of its own.
--
-- A holder's record in the full form is `<mode> <token> <lock-delay> <1 if provisional> <client>`.
--
-- A mode is 'exclusive', 'shared', or '2/10' for 2 of 10 permits.
local SHARED_MARKER = 'leasehold:shared'
-- Keys that one script writes can expire this far apart, because the server's clock runs on meanwhile.
local MAX_TTL_ERROR = 100

local function read_key(layout_name)
  local key = { name = next_key(), layout = layouts[layout_name] }
  key.value = key.layout.read(key)
  return key
end

local function read_thin(lock, state)
  local attempt, token, lock_delay, client = string.match(state, '^(%x+) (%d+) (%d+) (.*)$')
  if not attempt then return nil end
  local remaining = call('PTTL', lock.state) - RETENTION
  if lock.key.value == attempt then remaining = math.max(remaining, call('PTTL', lock.key.name) + 1) end
  return { attempt = attempt, mode = 'exclusive', token = tonumber(token), expires_at = now + remaining,
    lock_delay = tonumber(lock_delay), client = client }
end

-- Returns the time on the lock's own clock, and whether the state's ttl must be restored.
--
-- A slot can migrate to a node whose clock differs. A key keeps its remaining time then, but a stored
-- timestamp loses its meaning. All times of a lock are therefore on a clock that starts at the server's
-- time, and from then on is read from the state's ttl: it shows `retained_until` when the state expires.
local function lock_time(lock)
  if lock.retained_until == 0 then return now, false end
  local state_ttl = call('PTTL', lock.state)
  local has_no_ttl = state_ttl < 0
  local state_time = lock.retained_until - state_ttl

  -- A tool may have shortened or removed that ttl. That must not end a lease, so the lock key has to agree.
  local last_holder, last_expires_at = unpack(call('ZRANGE', lock.holders, -1, -1, 'WITHSCORES'))
  local is_held = last_holder and (lock.key.value == last_holder or lock.key.value == SHARED_MARKER)
  local key_ttl = is_held and call('PTTL', lock.key.name) or -1
  if key_ttl >= 0 then
    local key_time = last_expires_at - key_ttl - 1
    if key_time + MAX_TTL_ERROR < state_time then return key_time, true end
  end
  return has_no_ttl and now or state_time, false
end

-- Reads a lock without changing it. `lock.thin` is its holder if it has the thin form.
local function read_lock()
  local lock = { key = read_key(LAYOUT), own_waiters = {} }
  lock.state, lock.holders, lock.queue, lock.tombstones = next_key(), next_key(), next_key(), next_key()
  lock.last_token_key = next_key()
  lock.second_key = DUAL_LAYOUT and read_key(DUAL_LAYOUT)
  lock.keys = { lock.key, lock.second_key or nil }
  local values = call('MGET', lock.state, lock.last_token_key)
  lock.thin = values[1] and read_thin(lock, values[1])
  lock.last_token = tonumber(values[2] or 0)
  lock.retained_until = not lock.thin and tonumber(call('HGET', lock.state, 'retained_until')) or 0
  lock.now, lock.has_short_ttl = lock_time(lock)
  return lock
end

-- The keys expire together, so that no record outlives its index entry.
local function set_ttls(lock)
  for _, key in ipairs({ lock.state, lock.holders, lock.queue }) do
    call('PEXPIRE', key, int(lock.retained_until - lock.now))
  end
end

-- Keeps the state beyond `expires_at`. `index` is a sorted set that may just have been created.
local function retain(lock, expires_at, index)
  if lock.retained_until < expires_at + RETENTION then
    lock.retained_until = expires_at + 2 * RETENTION
    call('HSET', lock.state, 'retained_until', int(lock.retained_until))
    set_ttls(lock)
  elseif index then
    call('PEXPIRE', index, int(lock.retained_until - lock.now))
  end
end

local function save_record(lock, holder)
  local attempt = holder.attempt
  local words = { holder.mode, int(holder.token), int(holder.lock_delay), holder.provisional and '1' or '0', holder.client }
  call('HSET', lock.state, attempt .. ':holder', table.concat(words, ' '))
  call('ZADD', lock.holders, int(holder.expires_at), attempt)
  retain(lock, math.max(holder.expires_at, lock.now), lock.holders)
end

-- Reads a lock, and converts it to the full form.
local function load_lock()
  local lock = read_lock()
  if lock.thin then
    call('DEL', lock.state)
    save_record(lock, lock.thin)
  elseif lock.has_short_ttl then
    set_ttls(lock)
  end
  return lock
end

local function use_token(lock, token)
  lock.last_token = token
  call('SET', lock.last_token_key, int(token))
  return token
end

local function has_tombstone(lock, id) return has_member(lock.tombstones, id) end

local function put_tombstone(lock, id, expires_at) put_member(lock.tombstones, id, expires_at - lock.now) end

-- Returns the count and capacity of a semaphore mode.
local function permits(mode)
  local count, capacity = string.match(mode, '^(%d+)/(%d+)$')
  return tonumber(count), tonumber(capacity)
end

local function key_value(holder)
  return holder.mode == 'exclusive' and holder.attempt or SHARED_MARKER
end

-- Returns a holder's record, live or not. It has no mode if the server has evicted the state.
local function get_holder(lock, attempt, expires_at)
  expires_at = expires_at or call('ZSCORE', lock.holders, attempt)
  if not expires_at then return nil end
  local record = call('HGET', lock.state, attempt .. ':holder') or ''
  local mode, token, lock_delay, provisional, client = string.match(record, '^(%S+) (%d+) (%d+) (%d) (.*)$')
  return {
    attempt = attempt, expires_at = tonumber(expires_at), mode = mode, token = tonumber(token),
    lock_delay = tonumber(lock_delay), provisional = provisional == '1', client = client,
  }
end

local function is_live(lock, holder)
  return holder.mode and holder.expires_at > lock.now and lock.key.value == key_value(holder)
end

local function write_key(key, value, duration)
  if key.value == value then
    -- PEXPIRE is allowed when memory is full, and permits the script's later writes.
    call('PEXPIRE', key.name, int(math.max(call('PTTL', key.name), px(duration))))
  else
    key.layout.write(key, value, int(px(duration)))
    key.value = value
  end
end

-- Adds or updates a holder. With `first_key_only`, it does not get the second key.
local function save_holder(lock, holder, first_key_only)
  local duration = holder.expires_at - lock.now
  local attempt = holder.attempt
  write_key(lock.key, key_value(holder), duration)
  if lock.second_key and not first_key_only then write_key(lock.second_key, attempt, duration) end
  save_record(lock, holder)
  if not lock.holder or lock.holder.attempt == attempt or holder.expires_at < lock.holder.expires_at then
    lock.holder = holder
  end
end

-- Confirms and extends a lease, but never shortens it. `duration` includes the lock-delay.
local function extend_lease(lock, holder, duration, lock_delay)
  local deadline = math.max(holder.expires_at - holder.lock_delay, lock.now + duration - lock_delay)
  holder.expires_at = math.max(holder.expires_at, lock.now + duration)
  holder.lock_delay, holder.provisional = holder.expires_at - deadline, false
  save_holder(lock, holder)
end

-- Returns a record for an attempt that the lock key names although the server has evicted its state.
local function recover_holder(lock, attempt, token, client)
  local expires_at = lock.now + call('PTTL', lock.key.name) + 1
  return { attempt = attempt, mode = 'exclusive', token = token, expires_at = expires_at, lock_delay = 0, client = client }
end

local function remove_holder(lock, holder)
  local attempt = holder.attempt
  call('ZREM', lock.holders, attempt)
  call('HDEL', lock.state, attempt .. ':holder')
  local count = holder.mode and permits(holder.mode)
  if count then call('HINCRBY', lock.state, 'permits', int(-count)) end
  lock.ended_mode = holder.mode
end

-- Marks the keys that contain `value` as free. They are deleted by `finish` unless they are granted
-- again, because a hand-off must not wake another library's waiters.
local function vacate(lock, value)
  for _, key in ipairs(lock.keys) do
    if key.value == value then key.value, key.vacated = false, true end
  end
end

-- Deletes the vacated keys, and the state of a lock that is no longer in use.
local function finish(lock)
  for _, key in ipairs(lock.keys) do
    if key.vacated and not key.value then key.layout.delete(key) end
    key.vacated = false
  end
  if not lock.holder and lock.retained_until > 0 and call('EXISTS', lock.holders, lock.queue) == 0
    and tonumber(call('HGET', lock.state, 'capacity_expires_at') or 0) <= lock.now then
    call('DEL', lock.state)
    lock.retained_until = 0
  end
end

-- Removes ended leases, and sets `lock.holder` to the live one that expires first. Their attempts get
-- tombstones, because a waiter that slept through its hand-off must not hold the lock a second time.
local function find_holder(lock)
  local expired
  while true do
    local first = call('ZRANGE', lock.holders, 0, 0, 'WITHSCORES')
    local holder = first[1] and get_holder(lock, first[1], first[2])
    lock.holder = holder
    if not holder or is_live(lock, holder) then break end
    remove_holder(lock, holder)
    put_tombstone(lock, holder.attempt, math.min(holder.expires_at, lock.now) + ENDED_TOMBSTONE_TTL)
    if holder.mode and holder.expires_at <= lock.now then expired = holder end
  end
  if expired and not lock.holder then vacate(lock, key_value(expired)) end
end

local function last_expiry(lock)
  return tonumber(call('ZRANGE', lock.holders, -1, -1, 'WITHSCORES')[2])
end

local function end_lease(lock, holder)
  remove_holder(lock, holder)
  lock.holder = nil
  if holder.mode ~= 'exclusive' then find_holder(lock) end
  if lock.holder then
    call('PEXPIRE', lock.key.name, int(px(last_expiry(lock) - lock.now)))
  else
    vacate(lock, key_value(holder))
  end
end

-- Returns the live lease of `attempt`. `find_holder` must have run.
local function own_lease(lock, attempt)
  local holder = lock.holder
  if not holder or holder.attempt == attempt then return holder end
  return holder.mode ~= 'exclusive' and get_holder(lock, attempt) or nil
end

-- Returns whether another library, or application data, occupies a key.
local function is_foreign(lock)
  return not lock.holder and (lock.key.value or lock.second_key and lock.second_key.value) and true
end

-- Returns the time until the foreign keys expire, or -1 if one never does.
local function foreign_ttl(lock)
  local longest = 0
  for _, key in ipairs(lock.keys) do
    local ttl = key.value and call('PTTL', key.name) or 0
    if ttl == -1 then return -1 end
    longest = math.max(longest, ttl + 1)
  end
  return longest
end

-- With `dual=`, a lease needs both keys. Frees the remaining key of an attempt that has only one, and
-- returns true if that ends its lease. With `may_complete`, a hand-off by a client without `dual=`
-- is left to take the second key.
local function end_if_incomplete(lock, attempt, may_complete)
  local first, second = lock.key, lock.second_key
  if not second or (first.value == attempt) == (second.value == attempt) then return false end
  local holder = first.value == attempt and get_holder(lock, attempt)
  if may_complete and not second.value and (not holder or holder.provisional) then return false end
  local ended = first.value == attempt
  if holder then remove_holder(lock, holder) end
  if ended then put_tombstone(lock, attempt, lock.now + ENDED_TOMBSTONE_TTL) end
  vacate(lock, attempt)
  return ended
end
