-- Ends an attempt. It always leaves a tombstone, because a request to a slow node can still be in
-- flight when a majority has granted the lease.
--
-- It needs neither node.lua nor the clock, and reports no identity and no time.
local tombstone_ttl = next_number()

local was_held = own or replaced and string.find(replaced, attempt, 1, true)
if own then delete() end
put_tombstone(tombstone_key, tombstone, 'ended', tombstone_ttl)
return { '', 0, { was_held and 'released' or 'not_held' } }
