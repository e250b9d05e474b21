-- Releases a lease in the thin form, unless the release must leave a tombstone.
do
  local key, state = unpack(KEYS)
  local _, attempt, tombstone_ttl = unpack(ARGV)
  -- MGET returns nil for a hash, which is the state in the full form.
  local holder, thin_state = unpack(call('MGET', key, state))
  if holder == attempt and thin_state and tombstone_ttl == '0' then
    call('DEL', key, state)
    return 'released'
  end
end
