-- An early return of release.lua for a lock in the thin form, which holders.lua describes. It runs
-- before common.lua, because it does not need the time.
do
  local _operation, attempt, tombstone_ttl = unpack(ARGV)
  local lock_key, state_key = unpack(KEYS)
  if tombstone_ttl == '0' then
    -- MGET returns nil for a hash, which is the state in the full form.
    local holder, thin_state = unpack(redis.call('MGET', lock_key, state_key))
    if holder == attempt and thin_state then
      redis.call('DEL', lock_key, state_key)
      return 'released'
    end
  end
end
