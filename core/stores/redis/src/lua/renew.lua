-- Extends a lease. ARGV: attempt id, mode, duration including the lock-delay, lock-delay.
-- Returns 'renewed', or why the lease has ended: 'revoked', 'superseded', 'overwritten' or 'expired'.
local lock = load_lock()
local attempt = next_arg()
local mode = next_arg()
local duration = next_number()
local lock_delay = next_number()

local incomplete = end_if_incomplete(lock, attempt)
finish(lock)
if incomplete then return lock.second_key.value and 'superseded' or 'expired' end

local own = get_holder(lock, attempt)
if lock.key.value == attempt and not (own and own.mode) then
  own = recover_holder(lock, attempt, lock.last_token, '')
end
if own and is_live(lock, own) then
  extend_lease(lock, own, duration, lock_delay)
  return 'renewed'
end

if has_tombstone(lock, attempt .. ':revoked') then return 'revoked' end
-- Other readers or permit holders have not replaced a lease that could be held beside them.
if lock.key.value == SHARED_MARKER then return mode == 'exclusive' and 'superseded' or 'expired' end
if lock.key.value and lock.key.value ~= attempt then
  local is_lease = lock.key.value ~= OTHER_VALUE and get_holder(lock, lock.key.value)
  return is_lease and 'superseded' or 'overwritten'
end
-- The successor may have expired too.
local last = call('ZRANGE', lock.holders, 0, 0)[1]
return last and last ~= attempt and get_holder(lock, last).mode == 'exclusive' and 'superseded' or 'expired'
