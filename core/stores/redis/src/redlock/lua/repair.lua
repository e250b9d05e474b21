-- Copies a lease that a majority has granted to a node that lacks it. It replaces an earlier lease
-- whose release this node has missed, and another attempt's vote, which then cannot be confirmed.
local duration = next_number()
local record = { attempt = attempt, round = FINAL_ROUND, lock_delay = next_arg(), token = next_number(), client = next_arg() }

local is_available = not value or value == attempt or (holder and holder.token < record.token)
if not is_available or has_tombstone(attempt) or last_token > record.token or quarantined() then
  return lost()
end
if holder and not own and holder.token > 0 then
  -- The earlier lease's release may still be in flight, and must not report a loss.
  put_tombstone(holder.attempt .. ':replaced', math.min(call('PTTL', lock_key), ENDED_TOMBSTONE_TTL))
end
save(record, duration)
return held(record)
