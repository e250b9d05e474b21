-- Copies a lease that a majority has granted to a node that lacks it. It replaces an earlier lease
-- whose release this node has missed, and another attempt's vote, which then cannot be confirmed.
local duration = next_number()
local record = { attempt = attempt, round = FINAL_ROUND, lock_delay = next_arg(), token = next_number(), client = next_arg() }
-- Until this time, in microseconds, the lease can have no successor. It is 0 if the client cannot tell.
local current_until = next_number()

local MAX_REPLACED = 8

-- A delayed copy must not revive a lease that had a successor. After that time, only a node that
-- remembers its tokens and has stored no higher one can rule that out.
local is_current = now_us <= current_until or (last_token <= record.token and not quarantined())
local is_available = not value or own or (holder and holder.token < record.token)
if not is_current or not is_available or has_ended then return lost() end
if holder and not own and holder.token > 0 then
  -- The earlier lease's release may still be in flight, and must not report a loss.
  local ids = string.sub(holder.attempt .. (replaced or ''), 1, MAX_REPLACED * #attempt)
  call('SET', replaced_key, ids, 'PX', ENDED_TOMBSTONE_TTL)
end
return save(record, duration) and held(record) or lost()
