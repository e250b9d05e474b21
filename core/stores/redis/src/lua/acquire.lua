-- Acquires locks, or queues the requests. It mirrors queue/rules/transitions.rs.
--
-- ARGV: the batch mode, then each request as `read_request` lists it. Returns for each request one of
--   {'granted', token}                      {'cancelled'}
--   {'queued', is head, ms left, foreign}   {'queue_full'}
--   {'busy', ms left, client}               {'mode_conflict', current mode}
--   {'blocked'}: free, but not granted      {'deadlock', number of other readers}
-- "ms left" is the time until the lock may become free, or -1. If a lock's key holds application data, the
-- reply is an error, because a wait for it would never end.
local function read_request()
  local request = { attempt = next_arg(), mode = next_arg(), duration = next_number(),
    lock_delay = next_number(), client = next_arg(), token_count = next_number() }
  local waiter_ttl = next_number()
  if waiter_ttl > 0 then
    request.wait = { ttl = waiter_ttl, handoff_ttl = next_arg(), max_queue = next_number(),
      priority = next_number(), channel = next_arg(), needs_subscriber = next_arg(),
      is_direct = next_arg() == '1', backlog = next_arg() }
  end
  return request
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
  call('HSET', lock.state, attempt .. ':entry', entry, attempt .. ':mode', request.mode,
    attempt .. ':client', request.client, attempt .. ':expires_at', int(expires_at),
    attempt .. ':handoff_ttl', wait.handoff_ttl, attempt .. ':token_count', request.token_count,
    attempt .. ':channel', wait.channel, attempt .. ':needs_subscriber', wait.needs_subscriber,
    attempt .. ':dual', DUAL, attempt .. ':backlog', wait.backlog,
    attempt .. ':direct_duration', wait.is_direct and int(request.duration) or 0,
    attempt .. ':direct_lock_delay', int(request.lock_delay))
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
  return { 'granted', own.token }
end

local function grant(lock, request)
  local token = token_for(lock, request.mode, request.token_count)
  local waiter = call('EXISTS', lock.queue) == 1 and get_waiter(lock, request.attempt)
  if waiter then remove_waiter(lock, waiter) end
  add_holder(lock, { attempt = request.attempt, mode = request.mode, token = token,
    expires_at = lock.now + request.duration, lock_delay = request.lock_delay, client = request.client })
  return { 'granted', token }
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

-- Returns why a request of an atomic batch cannot be granted, or nil if it can.
local function check_grantable(lock, request)
  local waiter = call('EXISTS', lock.queue) == 1 and get_waiter(lock, request.attempt)
  if waiter and waiter.expires_at > lock.now and waiter.mode ~= request.mode then
    remove_waiter(lock, waiter)
    grant_waiters(lock)
    return { 'mode_conflict', waiter.mode }
  end
  local head = grant_waiters(lock)
  if has_tombstone(lock, request.attempt) then return { 'cancelled' } end
  local own = own_lease(lock, request.attempt)
  if not own then
    return mode_conflict(lock, request) or not can_grant(lock, request, head) and busy(lock) or nil
  end
  if not is_compatible(own.mode, request.mode) then return { 'mode_conflict', own.mode } end
  local is_only_reader = own.mode == 'shared' and call('ZCARD', lock.holders) == 1
  if own.mode ~= request.mode and own.mode ~= 'exclusive' and not is_only_reader then return { 'blocked' } end
end

local batch_mode = next_arg()
local locks, requests, responses = {}, {}, {}
while args_read < #ARGV do
  locks[#locks + 1], requests[#requests + 1] = load_lock(), read_request()
  for _, key in ipairs(locks[#locks].keys) do
    if holds_data(key) then return redis.error_reply('LEASEHOLD_DATA_KEY ' .. key.name) end
  end
end

if batch_mode ~= 'atomic' then
  prepare(locks[1], requests[1])
  responses[1] = acquire(locks[1], requests[1], batch_mode == 'convert')
  finish(locks[1])
  return responses
end

local seen, all_grantable = {}, true
for index, lock in ipairs(locks) do
  local last_key = lock.second_key or lock.key
  if seen[lock.key.name] or seen[last_key.name] then
    responses[index] = { 'blocked' }
  else
    prepare(lock, requests[index])
    responses[index] = check_grantable(lock, requests[index])
  end
  seen[lock.key.name], seen[last_key.name] = true, true
  all_grantable = all_grantable and not responses[index]
end
for index, lock in ipairs(locks) do
  local own = all_grantable and own_lease(lock, requests[index].attempt)
  responses[index] = own and reacquire(lock, requests[index], own)
    or all_grantable and grant(lock, requests[index])
    or responses[index] or { 'blocked' }
  finish(lock)
end
return responses
