-- Moves the lease of `from` to this attempt, and sets its expiry. An empty client keeps the old one.
local duration = next_number()
local lock_delay = next_arg()
local from = next_arg()
local client = next_arg()

if not own and has_tombstone(attempt) then return lost() end
put_tombstone(from, ENDED_TOMBSTONE_TTL)
if not own and not (value == from and holder and holder.token > 0) then
  if value == from then
    delete()
    value = false
  end
  return lost()
end
-- The owner may already wait for the lock again, so it is removed from the record.
holder.client = client ~= '' and client or string.gsub(holder.client, ',"owner":"%x+"}$', '}')
holder.attempt, holder.round, holder.lock_delay = attempt, FINAL_ROUND, lock_delay
save(holder, duration)
return held(holder)
