-- Reads a lock without changing it. ARGV: how many holders and waiters to list, and an attempt id to
-- list only that waiter, or ''.
--
-- Returns {holder count, holders, waiter count, waiters, ms left of a foreign holder or -2}.
--   holder: {mode, token, ms left, lock-delay, provisional, client}
--   waiter: {mode, ms left, priority, client}
local lock = read_lock()
local limit, only_attempt = next_number(), next_arg()

local function describe(holder)
  return { holder.mode, holder.token, holder.expires_at - lock.now, holder.lock_delay, holder.provisional and 1 or 0,
    holder.client }
end

if lock.thin then
  if is_live(lock, lock.thin) then return { 1, { describe(lock.thin) }, 0, {}, -2 } end
  return { 0, {}, 0, {}, is_foreign(lock) and lock.key.value ~= lock.thin.attempt and foreign_ttl(lock) or -2 }
end

local holders, live = {}, int(lock.now + 1)
for _, attempt in ipairs(call('ZRANGEBYSCORE', lock.holders, live, '+inf', 'LIMIT', 0, limit)) do
  local holder = get_holder(lock, attempt)
  if is_live(lock, holder) then
    lock.holder = holder
    table.insert(holders, describe(holder))
  end
end
local holder_count = lock.holder and call('ZCOUNT', lock.holders, live, '+inf') or 0

local waiters, waiter_count = {}, 0
local entries = only_attempt == '' and call('ZRANGE', lock.queue, 0, -1)
  or { (get_waiter(lock, only_attempt) or {}).entry }
for _, entry in ipairs(entries) do
  local attempt = string.match(entry, ':(.*)')
  local expiry, backlog = string.match(call('HGET', lock.state, attempt .. ':waiter') or '', '^(%d+) %d+ (%d+)')
  local expires_at = tonumber(expiry or 0)
  if expires_at > lock.now then waiter_count = waiter_count + 1 + backlog end
  if expires_at > lock.now and #waiters < limit then
    local waiter = waiter_at(lock, entry)
    local score = tonumber(call('ZSCORE', lock.queue, entry) or 0)
    local priority = (waiter.mode == 'shared' and READER_SCORE or 0) - score
    table.insert(waiters, { waiter.mode, expires_at - lock.now, priority, waiter.client })
  end
end

local last = call('ZRANGE', lock.holders, -1, -1)[1]
local just_expired = last and lock.key.value == key_value(get_holder(lock, last)) and last_expiry(lock) <= lock.now
local foreign = is_foreign(lock) and not just_expired
return { holder_count, holders, waiter_count, waiters, foreign and foreign_ttl(lock) or -2 }
