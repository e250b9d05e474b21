-- Moves a lease to another attempt, and sets its expiry. It mirrors queue/rules/transfer.rs.
-- ARGV: old attempt id, new attempt id, duration including the lock-delay, lock-delay, client or ''.
-- Returns the fencing token, or 0 if neither attempt holds the lock.
local lock = load_lock()
local from = next_arg()
local to = next_arg()
local duration = next_number()
local lock_delay = next_number()
local client = next_arg()

end_if_incomplete(lock, from)
find_holder(lock)
local repeated, source = own_lease(lock, to), own_lease(lock, from)
grant_waiters(lock)
finish(lock)
if repeated then
  extend_lease(lock, repeated, duration, lock_delay)
  return repeated.token
end
if not source or has_tombstone(lock, to) then return 0 end

if client == '' then
  -- The owner may already wait for the lock again, which must not look like a deadlock.
  client = string.gsub(source.client, ',"owner":"%x+"}$', '}')
end
remove_holder(lock, source)
put_tombstone(lock, from, lock.now + ENDED_TOMBSTONE_TTL)
local count = permits(source.mode)
if count then call('HINCRBY', lock.state, 'permits', int(count)) end
save_holder(lock, {
  attempt = to, mode = source.mode, token = source.token, expires_at = lock.now + duration, lock_delay = lock_delay,
  client = client,
})
-- A shared lock key may now expire earlier.
call('PEXPIRE', lock.key.name, int(px(last_expiry(lock) - lock.now)))
return source.token
