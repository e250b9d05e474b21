-- Acquires a lock, or queues the request. It mirrors queue/rules/transitions.rs.
--
-- A response is the fencing token of a grant, or one of
--   {'queued', is head, ms left, foreign}   {'cancelled'}
--   {'busy', ms left, client}               {'queue_full'}
--   {'blocked'}: free, but not granted      {'mode_conflict', current mode}
--   {'deadlock', number of other readers}
-- "ms left" is the time until the lock may become free, or -1.

-- Reads three arguments: the attempt id, the client's record, and the terms. Those are words in one
-- argument, because each costs the server time, and a free lock needs only the first four.
local function read_request()
  local request = { attempt = next_arg(), client = next_arg() }
  local mode, duration, lock_delay, token_count, wait = string.match(next_arg(), '^(%S+) (%d+) (%d+) (%d+)(.*)$')
  request.mode, request.token_count = mode, tonumber(token_count)
  request.duration, request.lock_delay = tonumber(duration), tonumber(lock_delay)
  local ttl, handoff_ttl, max_queue, priority, needs_subscriber, is_direct, backlog, channel =
    string.match(wait, '^ (%d+) (%d+) (%d+) (%S+) (%d) (%d) (%d+) (.*)$')
  request.wait = ttl and { ttl = tonumber(ttl), handoff_ttl = handoff_ttl, max_queue = tonumber(max_queue),
    priority = tonumber(priority), needs_subscriber = needs_subscriber, is_direct = is_direct == '1',
    backlog = backlog, channel = channel }
  return request
end

-- Returns an error if one of a lock's keys holds application data, because a wait for it would never end.
local function reject_data(lock)
  for _, key in ipairs(lock.keys) do
    if holds_data(key) then return redis.error_reply('LEASEHOLD_DATA_KEY ' .. key.name) end
  end
end

-- Translates a capacity from before a resize. Returns the semaphore's mode if the request conflicts
-- with it.
local function resolve_capacity(lock, request)
  local count, capacity = permits(request.mode)
  local record = count and get_capacity(lock)
  if not record then return nil end
  if string.find(' ' .. record.previous .. ' ', ' ' .. int(capacity) .. ' ', 1, true) then
    if record.expires_at < lock.now + RESIZE_RETENTION / 2 then save_capacity(lock, record) end
    capacity, request.mode = record.capacity, permits_mode(count, record.capacity)
  end
  if capacity ~= record.capacity or count > capacity then return permits_mode(0, record.capacity) end
end

local function prepare(lock, request)
  request.conflict = resolve_capacity(lock, request)
  end_if_incomplete(lock, request.attempt, true)
  if lock.key.value == request.attempt and not (get_holder(lock, request.attempt) or {}).mode then
    local token = next_token(lock.last_token, request.token_count)
    add_holder(lock, recover_holder(lock, request.attempt, token, request.client))
  end
  find_holder(lock)
end

local function mode_conflict(lock, request)
  local holder = lock.holder
  local current = holder and not is_compatible(holder.mode, request.mode) and holder.mode or request.conflict
  return current and { 'mode_conflict', current }
end

-- Returns whether the request would join the queue ahead of `head`, whose score is its negated priority.
-- An attempt that is already queued keeps its position.
local function would_become_head(lock, request, head)
  return request.wait and -request.wait.priority < tonumber(call('ZSCORE', lock.queue, head.entry))
    and not get_waiter(lock, request.attempt)
end

local function can_grant(lock, request, head, in_reader_phase)
  local is_first = not head or head.attempt == request.attempt
  if is_foreign(lock) then return false end
  if not lock.holder then return is_first or in_reader_phase end
  if lock.holder.mode == 'shared' and request.mode == 'shared' then
    return is_first or in_reader_phase or head.mode == 'shared'
  end
  return has_free_permits(lock, request.mode) and (is_first or would_become_head(lock, request, head))
end

local function busy(lock)
  if not lock.holder and not is_foreign(lock) then return { 'blocked' } end
  return { 'busy', time_until_free(lock), lock.holder and lock.holder.client or '' }
end

-- Dead waiters are removed only if the queue looks full, and only once one can have died.
local function is_queue_full(lock, limit)
  if call('ZCARD', lock.queue) < limit then return false end
  if limit == 0 or tonumber(call('HGET', lock.state, 'next_waiter_expiry') or 0) > lock.now then return true end
  local next_expiry = lock.now + RETENTION
  for _, entry in ipairs(call('ZRANGE', lock.queue, 0, -1)) do
    local waiter = live_waiter(lock, entry)
    next_expiry = math.min(next_expiry, waiter and waiter.expires_at or next_expiry)
  end
  call('HSET', lock.state, 'next_waiter_expiry', int(next_expiry))
  retain(lock, lock.now)
  return call('ZCARD', lock.queue) >= limit
end

local function enqueue(lock, request)
  local wait, attempt = request.wait, request.attempt
  local waiter, expires_at = get_waiter(lock, attempt), lock.now + wait.ttl
  if waiter and waiter.mode ~= request.mode then
    remove_waiter(lock, waiter)
    return { 'mode_conflict', waiter.mode }
  end
  if not waiter and is_queue_full(lock, wait.max_queue) then return { 'queue_full' } end
  local entry = waiter and waiter.entry
    or string.format('%016.0f:', call('HINCRBY', lock.state, 'last_sequence', 1)) .. attempt
  save_waiter(lock, {
    attempt = attempt, client = request.client, expires_at = expires_at, handoff_ttl = wait.handoff_ttl,
    backlog = wait.backlog, entry = entry, mode = request.mode, token_count = int(request.token_count),
    needs_subscriber = wait.needs_subscriber, dual = DUAL, direct_duration = wait.is_direct and int(request.duration) or '0',
    direct_lock_delay = int(request.lock_delay), channel = wait.channel,
  })
  local score = (request.mode == 'shared' and READER_SCORE or 0) - wait.priority
  local added = call('ZADD', lock.queue, 'NX', int(score), entry) == 1
  retain(lock, expires_at, added and lock.queue)
  if added and tonumber(call('HGET', lock.state, 'next_waiter_expiry') or 0) > expires_at then
    call('HSET', lock.state, 'next_waiter_expiry', int(expires_at))
  end
  local is_head = first_live_waiter(lock, 0).attempt == attempt
  return { 'queued', is_head and 1 or 0, time_until_free(lock), lock.holder and 0 or 1 }
end

-- Handles an attempt that holds the lock: a repeated request, a confirmation, or a conversion.
local function reacquire(lock, request, own)
  local from, to = own.mode, request.mode
  if from == 'shared' and to == 'exclusive' then
    local others = call('ZCARD', lock.holders) - 1
    if others > 0 then return { 'deadlock', others } end
    own.token = use_token(lock, next_token(lock.last_token, request.token_count))
  elseif from ~= to and not (from == 'exclusive' and to == 'shared') then
    return { 'mode_conflict', from }
  end
  own.mode = to
  extend_lease(lock, own, request.duration, request.lock_delay)
  if from == 'exclusive' and to == 'shared' then grant_readers(lock) end
  return own.token
end

local function grant(lock, request)
  local token = token_for(lock, request.mode, request.token_count)
  local waiter = call('EXISTS', lock.queue) == 1 and get_waiter(lock, request.attempt)
  if waiter then remove_waiter(lock, waiter) end
  add_holder(lock, { attempt = request.attempt, mode = request.mode, token = token,
    expires_at = lock.now + request.duration, lock_delay = request.lock_delay, client = request.client })
  return token
end

local function acquire(lock, request, convert_only)
  local cancelled = has_tombstone(lock, request.attempt)
  local own = not cancelled and own_lease(lock, request.attempt)
  if cancelled or own or convert_only then
    grant_waiters(lock)
    return own and reacquire(lock, request, own) or { 'cancelled' }
  end
  local head, in_reader_phase = grant_waiters(lock, request.attempt)
  local queued_as = in_reader_phase and 'shared' or head and head.attempt == request.attempt and head.mode
  if queued_as and queued_as ~= request.mode then
    remove_waiter(lock, get_waiter(lock, request.attempt))
    grant_waiters(lock)
    return { 'mode_conflict', queued_as }
  end
  local conflict = mode_conflict(lock, request)
  if conflict then return conflict end
  if can_grant(lock, request, head, in_reader_phase) then
    local response = grant(lock, request)
    -- The waiters behind it may fit too.
    if queued_as then grant_waiters(lock) end
    return response
  end
  local response = busy(lock)
  return request.wait and response[1] == 'busy' and enqueue(lock, request) or response
end
