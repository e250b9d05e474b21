-- Ends an attempt. It always leaves a tombstone, because a request to a slow node can still be in
-- flight when a majority has granted the lease.
local tombstone_ttl = next_number()

local was_held = value == attempt or has_tombstone(attempt .. ':replaced')
if value == attempt then delete() end
put_tombstone(attempt, tombstone_ttl)
return reply(was_held and 'released' or 'not_held')
