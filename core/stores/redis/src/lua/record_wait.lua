-- Adds a wait to its owner's index, a sorted set by expiry. ARGV: `<attempt> <lock name>`, waiter ttl.
local index_key = next_key()
local wait = next_arg()
local ttl = next_number()
call('ZREMRANGEBYSCORE', index_key, '-inf', int(now))
call('ZADD', index_key, int(now + ttl), wait)
call('PEXPIRE', index_key, int(math.max(call('PTTL', index_key), ttl)))
return 0
