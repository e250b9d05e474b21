-- Moves the lease of `from` to this attempt, and sets its expiry. An empty client keeps the old one.
local from_tombstone_key = next_key()
local duration = next_number()
local lock_delay = next_arg()
local from = next_arg()
local client = next_arg()

if not own and has_ended then return lost() end
put_tombstone(from_tombstone_key, call('MGET', from_tombstone_key)[1], 'ended', ENDED_TOMBSTONE_TTL)
local has_source = holder and holder.attempt == from
if not own and not (has_source and holder.token > 0) then
  if has_source then delete() end
  return lost()
end
-- The owner may already wait for the lock again, so it is removed from the record.
holder.client = client ~= '' and client or string.gsub(holder.client, ',"owner":"%x+"}$', '}')
holder.attempt, holder.round, holder.lock_delay = attempt, FINAL_ROUND, lock_delay
save(holder, duration)
return held(holder)
