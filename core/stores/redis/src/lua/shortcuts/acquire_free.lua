-- Grants an exclusive lock of which the server has no record, in the thin form that holders.lua describes.
do
  local key, state, holders, queue, tombstones, last_token_key = unpack(KEYS)
  local _, attempt, client, terms = unpack(ARGV)
  local duration, lock_delay, token_count = string.match(terms, '^exclusive (%d+) (%d+) (%d+)')
  if duration and call('EXISTS', key, state, holders, queue, tombstones) == 0 then
    local time = redis.call('TIME')
    local token = time[1] * 1000000 + time[2]
    local token_text = time[1] .. string.sub('00000' .. time[2], -6)
    local last_token = call('SET', last_token_key, token_text, 'GET') or 0
    if last_token + token_count > token then
      -- The clock is not ahead of the last token. That is restored first, because the check can fail.
      call('SET', last_token_key, last_token)
      token = last_token + token_count
      if token > MAX_TOKEN then error('LEASEHOLD_TOKEN_OVERFLOW') end
      token_text = int(token)
      call('SET', last_token_key, token_text)
    end
    call('SET', key, attempt, 'PX', int(px(duration)))
    call('SET', state, attempt .. ' ' .. token_text .. ' ' .. lock_delay .. ' ' .. client, 'PX', int(duration + RETENTION))
    return token
  end
end
