-- Copies a lease that a majority has just confirmed to a node that lacks it.
local duration = next_number()
local record = { attempt = attempt, round = FINAL_ROUND, lock_delay = next_arg(), token = next_number(), client = next_arg() }

if (value and value ~= attempt) or has_tombstone(attempt) or last_token > record.token or quarantined() then
  return lost()
end
save(record, duration)
return held(record)
