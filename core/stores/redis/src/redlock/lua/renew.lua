-- Extends a confirmed lease.
local duration, lock_delay = next_number(), next_arg()

if not own or own.token == 0 then return lost() end
own.round, own.lock_delay = FINAL_ROUND, lock_delay
save(own, duration)
return held(own)
