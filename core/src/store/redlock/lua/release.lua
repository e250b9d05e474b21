-- Ends an attempt. It always leaves a tombstone, because a request to a slow node can still be in
-- flight when a majority has granted the lease.
local was_held = value == attempt
if was_held then delete() end
put_tombstone(attempt, next_number())
return reply(was_held and 'released' or 'not_held')
