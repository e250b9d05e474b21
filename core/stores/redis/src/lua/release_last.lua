-- An early return of release.lua for a lock in the thin form. It runs before common.lua, because it
-- does not need the time.
if ARGV[3] == '0' then
  -- MGET returns nil for a hash, which is the full form.
  local values = redis.call('MGET', KEYS[1], KEYS[2])
  if values[1] == ARGV[2] and values[2] then
    redis.call('DEL', KEYS[1], KEYS[2])
    return 'released'
  end
end
