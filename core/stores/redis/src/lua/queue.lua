-- A lock's waiters, and the policy for granting them. It mirrors queue/rules/grant_policy.rs,
-- and the model tests check that both agree.
--
-- The queue is a sorted set of `<sequence number>:<attempt>`, scored by descending priority. Readers
-- come after all other waiters.

-- How many unreachable waiters one script passes over.
local MAX_SKIPPED = 64

-- A waiter has two fields in the state: `<attempt>:client`, and `<attempt>:waiter` with these words. A
-- heartbeat replaces the first three. The channel is last, because it may contain spaces.
local function save_waiter(lock, waiter)
  local words = { int(waiter.expires_at), waiter.handoff_ttl, waiter.backlog, waiter.entry, waiter.mode, waiter.token_count,
    waiter.needs_subscriber, waiter.dual, waiter.direct_duration, waiter.direct_lock_delay, waiter.channel }
  call('HSET', lock.state, waiter.attempt .. ':waiter', table.concat(words, ' '), waiter.attempt .. ':client', waiter.client)
end

-- Returns a waiter's record, alive or not.
local function get_waiter(lock, attempt)
  local record, client = unpack(call('HMGET', lock.state, attempt .. ':waiter', attempt .. ':client'))
  if not record then return nil end
  local expires_at, handoff_ttl, backlog, entry, mode, token_count, needs_subscriber, dual, duration, lock_delay, channel =
    string.match(record, '^(%d+) (%d+) (%d+) (%S+) (%S+) (%d+) (%d) (%S+) (%d+) (%d+) (.*)$')
  return {
    attempt = attempt, client = client, expires_at = tonumber(expires_at), handoff_ttl = handoff_ttl, backlog = backlog,
    entry = entry, mode = mode, token_count = token_count, needs_subscriber = needs_subscriber, dual = dual,
    direct_duration = duration, direct_lock_delay = lock_delay, channel = channel,
  }
end

local function remove_waiter(lock, waiter)
  call('ZREM', lock.queue, waiter.entry)
  call('HDEL', lock.state, waiter.attempt .. ':waiter', waiter.attempt .. ':client')
end

local function waiter_at(lock, entry) return get_waiter(lock, string.match(entry, ':(.*)')) end

-- Returns the waiter of a queue entry, or removes the entry if that waiter is dead.
local function live_waiter(lock, entry)
  local waiter = waiter_at(lock, entry)
  if waiter and waiter.entry == entry and waiter.expires_at > lock.now then return waiter end
  if waiter and waiter.entry == entry then remove_waiter(lock, waiter) else call('ZREM', lock.queue, entry) end
end

local function first_live_waiter(lock, skipped)
  while skipped < MAX_SKIPPED do
    local entry = call('ZRANGE', lock.queue, skipped, skipped)[1]
    local waiter = entry and live_waiter(lock, entry)
    if waiter or not entry then return waiter end
  end
end

-- A name is either a read-write lock or a semaphore of one capacity.
local function is_compatible(mode, other)
  return select(2, permits(mode)) == select(2, permits(other))
end

local function has_free_permits(lock, mode)
  local count, capacity = permits(mode)
  return count and is_compatible(lock.holder.mode, mode)
    and tonumber(call('HGET', lock.state, 'permits') or 0) + count <= capacity
end

-- A writer waits for the last reader, and a semaphore's waiter for the first permit.
local function time_until_free(lock)
  if not lock.holder then return foreign_ttl(lock) end
  return (lock.holder.mode == 'shared' and last_expiry(lock) or lock.holder.expires_at) - lock.now
end

-- Readers share the token of the last writer.
local function token_for(lock, mode, token_count)
  if mode ~= 'shared' then return next_token(lock.last_token, token_count) end
  if lock.holder then return lock.holder.token end
  return lock.last_token > 0 and lock.last_token or next_token(0, 1)
end

local function add_holder(lock, holder, first_key_only)
  local count, is_first = permits(holder.mode), not lock.holder
  save_holder(lock, holder, first_key_only)
  if count then call(is_first and 'HSET' or 'HINCRBY', lock.state, 'permits', int(count)) end
  if holder.token > lock.last_token then use_token(lock, holder.token) end
end

-- Returns the number of a channel's subscribers, or nil if the server does not tell. The result of PUBLISH
-- would also count a monitoring tool that has subscribed to a pattern.
local function count_subscribers(channel) return redis.pcall('PUBSUB', 'NUMSUB', channel)[2] end

-- Grants a lease to a waiter. Returns false if its client is not connected, in which case it keeps its
-- position. A waiter without a channel polls, and finds the lease that way.
local function hand_off(lock, waiter)
  local token, is_direct = token_for(lock, waiter.mode, tonumber(waiter.token_count)), waiter.direct_duration ~= '0'
  local grant = waiter.attempt .. ' ' .. int(token)
  if waiter.channel ~= '' then
    if waiter.needs_subscriber == '1' and not lock.own_waiters[waiter.attempt] then
      local subscribers = count_subscribers(waiter.channel)
      if subscribers == 0 then return false end
      is_direct = is_direct and subscribers ~= nil
    end
    -- PUBLISH works on a replica. This write fails there, before the waiter is notified.
    call('ZREM', lock.queue, '')
    -- A direct grant is not confirmed, so it is announced only after its writes have succeeded.
    call('PUBLISH', waiter.channel, is_direct and '' or 'provisional ' .. grant)
  end
  remove_waiter(lock, waiter)
  lock.own_waiters[waiter.attempt] = nil
  add_holder(lock, {
    attempt = waiter.attempt, mode = waiter.mode, token = token, client = waiter.client, provisional = not is_direct,
    expires_at = lock.now + (is_direct and waiter.direct_duration or waiter.handoff_ttl),
    lock_delay = is_direct and tonumber(waiter.direct_lock_delay) or 0,
  }, waiter.dual ~= DUAL)
  if is_direct then call('PUBLISH', waiter.channel, 'grant ' .. grant) end
  return true
end

-- Grants all waiting readers except `caller`. Returns whether it granted any, and whether the caller
-- is one of them.
local function grant_readers(lock, caller)
  local granted, caller_waits = false, false
  for _, entry in ipairs(call('ZRANGEBYSCORE', lock.queue, int(READER_SCORE / 2), '+inf')) do
    if string.match(entry, ':(.*)') == caller then
      caller_waits = true
    else
      local reader = live_waiter(lock, entry)
      granted = reader and hand_off(lock, reader) or granted
    end
  end
  return granted, caller_waits
end

-- Grants every eligible waiter, except `caller`, which is granted directly. Readers and
-- writers alternate, so that neither starves. Returns the first waiter that remains, and whether
-- the caller belongs to a reader phase that has just begun.
local function grant_waiters(lock, caller)
  local skipped = 0
  while not is_foreign(lock) and not (lock.holder and lock.holder.mode == 'exclusive') do
    local head, holder = first_live_waiter(lock, skipped), lock.holder
    if not head then return nil end
    if head.mode == 'shared' and (not holder or holder.mode == 'shared')
      or head.mode == 'exclusive' and not holder and lock.ended_mode == 'exclusive' then
      local granted, caller_waits = grant_readers(lock, caller)
      if granted or caller_waits then return head, caller_waits end
      if head.mode == 'shared' then return nil end
    end
    if head.attempt == caller or holder and not has_free_permits(lock, head.mode) then return head end
    if not hand_off(lock, head) then skipped = skipped + 1 end
  end
end
