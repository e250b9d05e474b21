-- Acquires all locks or none. ARGV: each request as `read_request` lists it. Returns a response for each.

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

local locks, requests, responses = {}, {}, {}
while args_read < #ARGV do
  locks[#locks + 1], requests[#requests + 1] = load_lock(), read_request()
  local rejection = reject_data(locks[#locks])
  if rejection then return rejection end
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
