-- Adds a wait to its owner's index, an expiring set. ARGV: `<attempt> <lock name>`, waiter ttl.
local index_key = next_key()
local wait = next_arg()
local ttl = next_number()
put_member(index_key, wait, ttl)
return 0
