-- An early return of acquire.lua for one exclusive lock that has neither holders nor waiters. It runs
-- before holders.lua, because defining that file's functions takes longer than this case.
if ARGV[2] == 'independent' and ARGV[4] == 'exclusive' then
  local lock_key, state_key, holders_key, queue_key, tombstones_key = unpack(KEYS)
  local attempt, mode, duration, lock_delay, client, token_count = unpack(ARGV, 3)
  if call('EXISTS', lock_key, holders_key, queue_key) == 0 and not call('ZSCORE', tombstones_key, attempt) then
    local state = call('HMGET', state_key, 'last_token', 'retained_until')
    local token, expires_at = next_token(tonumber(state[1] or 0), token_count), now + duration
    local needed_until = math.max(expires_at, math.floor(token / 1000))
    local retained_until = tonumber(state[2] or 0)
    if retained_until < needed_until + RETENTION / 2 then retained_until = needed_until + RETENTION end
    local retention, token_text = int(retained_until - now), int(token)
    call('SET', lock_key, attempt, 'PX', int(px(expires_at)))
    call('HSET', state_key, 'last_token', token_text, 'retained_until', int(retained_until),
      attempt .. ':mode', mode, attempt .. ':token', token_text, attempt .. ':lock_delay', lock_delay,
      attempt .. ':provisional', '0', attempt .. ':client', client)
    call('ZADD', holders_key, int(expires_at), attempt)
    call('PEXPIRE', state_key, retention)
    call('PEXPIRE', holders_key, retention)
    return { { 'granted', token } }
  end
end
