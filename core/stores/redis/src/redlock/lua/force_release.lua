-- Ends the lease of the owner that `inspect.lua` reported. Its id is in place of the attempt id.
local tombstone_ttl = math.max(next_number(), ENDED_TOMBSTONE_TTL)

if owner_id() == attempt then
  if has_wrong_type() then return redis.error_reply('WRONGTYPE the key does not hold a lock: delete it yourself') end
  delete()
end
put_tombstone(tombstone_key, tombstone, 'revoked', tombstone_ttl)
return reply('not_held')
