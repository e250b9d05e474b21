-- An early return of release.lua for an exclusive holder without waiters. See acquire_free.lua.
do
  local lock_key, state_key, holders_key, queue_key = unpack(KEYS)
  local attempt, tombstone_ttl = ARGV[2], ARGV[3]
  if tombstone_ttl == '0' and redis.pcall('GET', lock_key) == attempt and call('EXISTS', queue_key) == 0 then
    call('ZREM', holders_key, attempt)
    call('HDEL', state_key, attempt .. ':mode', attempt .. ':token', attempt .. ':lock_delay',
      attempt .. ':provisional', attempt .. ':client')
    call('DEL', lock_key)
    return 'released'
  end
end
