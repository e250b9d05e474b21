-- An early return of acquire.lua for one exclusive lock of which the server has no record. It writes
-- the thin form, which holders.lua describes: the lock key, and one string as the state. It runs before
-- that file, because defining its functions takes longer than this case.
do
  local _operation, batch_mode, attempt, mode, duration, lock_delay, client, token_count = unpack(ARGV, 1, 8)
  local lock_key, state_key, holders_key, queue_key, tombstones_key, last_token_key = unpack(KEYS, 1, 6)
  if batch_mode == 'independent' and mode == 'exclusive'
    and call('EXISTS', lock_key, state_key, holders_key, queue_key, tombstones_key) == 0 then
    local token = next_token(0, token_count)
    local last_token = tonumber(call('SET', last_token_key, int(token), 'GET') or 0)
    if last_token + token_count > token then
      -- The clock has not advanced. The old value is restored first, because `next_token` can fail.
      call('SET', last_token_key, int(last_token))
      token = next_token(last_token, token_count)
      call('SET', last_token_key, int(token))
    end
    local expires_at = now + duration
    call('SET', lock_key, attempt, 'PX', int(px(duration)))
    local state = table.concat({ attempt, int(token), int(expires_at), lock_delay, client }, ' ')
    call('SET', state_key, state, 'PX', int(duration + ENDED_TOMBSTONE_TTL))
    return { { 'granted', token } }
  end
end
