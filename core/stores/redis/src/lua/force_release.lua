-- Ends other clients' leases. ARGV: the token that they must have or '', and '1' if a foreign key may
-- be deleted. Returns {'released', token, client}, {'not_held'} or {'foreign'}.
local lock = load_lock()
local token, delete_foreign = tonumber(next_arg()), next_arg() == '1'

for _, key in ipairs(lock.keys) do
  if key.wrong_type then
    return redis.error_reply('WRONGTYPE the key does not hold a lock of this dialect: delete it yourself')
  end
end
find_holder(lock)
local foreign = not token and is_foreign(lock)
if foreign and not delete_foreign then
  finish(lock)
  return { 'foreign' }
end

-- Computed first, because it can fail.
local next = next_token(lock.last_token, 1)
local response = foreign and { 'released', 0, '' }
for _, attempt in ipairs(call('ZRANGE', lock.holders, 0, -1)) do
  local holder = get_holder(lock, attempt)
  if holder and holder.mode and (not token or token == holder.token) then
    -- The holder reads the reason at its next renewal.
    local expires_at = math.max(holder.expires_at, lock.now + ENDED_TOMBSTONE_TTL)
    put_tombstone(lock, attempt, expires_at)
    put_tombstone(lock, attempt .. ':revoked', expires_at)
    end_lease(lock, holder)
    response = response or { 'released', holder.token, holder.client }
  end
end
if response then
  use_token(lock, next)
  for _, key in ipairs(delete_foreign and not lock.holder and lock.keys or {}) do
    if key.value then vacate(lock, key.value) end
  end
end
grant_waiters(lock)
finish(lock)
return response or { 'not_held' }
