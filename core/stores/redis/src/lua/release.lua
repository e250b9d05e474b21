-- Ends a lease or a wait, and hands the lock off. ARGV: attempt id, and the ttl of its tombstone or 0.
-- Returns 'released', 'dequeued' or 'not_held'.
local lock = load_lock()
local attempt, tombstone_ttl = next_arg(), next_number()

put_tombstone(lock, attempt, lock.now + tombstone_ttl)
end_if_incomplete(lock, attempt)
find_holder(lock)

local result, own = 'released', own_lease(lock, attempt)
if own then
  end_lease(lock, own)
elseif lock.key.value == attempt then
  vacate(lock, attempt)
else
  local waiter = get_waiter(lock, attempt)
  if waiter then remove_waiter(lock, waiter) end
  result = waiter and 'dequeued' or 'not_held'
end
grant_waiters(lock)
finish(lock)
return result
