-- An early return of acquire.lua for one exclusive lock of which the server has no record. It writes
-- the thin form. It runs before holders.lua, because defining that file's functions takes longer than
-- this case.
if ARGV[2] == 'independent' and ARGV[4] == 'exclusive' and call('EXISTS', unpack(KEYS, 1, 5)) == 0 then
  local lock_key, state_key, last_token_key = KEYS[1], KEYS[2], KEYS[6]
  local attempt, _, duration, lock_delay, client, token_count = unpack(ARGV, 3)
  local token, expires_at = next_token(0, token_count), now + duration
  local last_token = tonumber(call('SET', last_token_key, int(token), 'GET') or 0)
  if last_token + token_count > token then
    -- The clock has not advanced. The old value is restored first, because `next_token` can fail.
    call('SET', last_token_key, int(last_token))
    token = next_token(last_token, token_count)
    call('SET', last_token_key, int(token))
  end
  call('SET', lock_key, attempt, 'PX', int(px(expires_at)))
  local state = table.concat({ attempt, int(token), int(expires_at), lock_delay, client }, ' ')
  call('SET', state_key, state, 'PX', int(duration + ENDED_TOMBSTONE_TTL))
  return { { 'granted', token } }
end
