-- Hands an exclusive lease directly to the first waiter, if that is exclusive and no reader waits, as
-- release.lua would.
local function hand_off_exclusive()
  local key, state, holders, queue, _, last_token_key = unpack(KEYS)
  local _, attempt, tombstone_ttl = unpack(ARGV)
  if tombstone_ttl ~= '0' then return false end
  local holder, last_token = unpack(call('MGET', key, last_token_key))
  if holder ~= attempt then return false end
  local head = call('ZRANGE', queue, '0', '0')[1]
  if not head then return false end

  local waiter = string.match(head, ':(.*)')
  local retained_until, record, client = unpack(call('HMGET', state, 'retained_until', waiter .. ':waiter', waiter .. ':client'))
  -- The words of `save_waiter`, for a subscriber without `dual=` that accepts a direct hand-off.
  local waiter_expires_at, entry, token_count, duration, lock_delay, channel =
    string.match(record or '', '^(%d+) %d+ %d+ (%S+) exclusive (%d+) 1 none ([1-9]%d*) (%d+) (.+)$')
  if not retained_until or entry ~= head then return false end
  if call('ZCOUNT', queue, int(READER_SCORE / 2), '+inf') > 0 then return false end

  local state_ttl = call('PTTL', state)
  local lock_now = retained_until - state_ttl
  if tonumber(waiter_expires_at) <= lock_now or state_ttl < duration + RETENTION then return false end
  local time = redis.call('TIME')
  local token = math.max((last_token or 0) + token_count, time[1] * 1000000 + time[2])
  local subscribers = redis.pcall('PUBSUB', 'NUMSUB', channel)[2] or 0
  if token > MAX_TOKEN or subscribers == 0 then return false end

  -- This fails before any write if the ACL denies the channel.
  call('PUBLISH', channel, '')
  -- ZREM is allowed when memory is full, and permits the later writes.
  call('ZREM', queue, head)
  call('ZREM', holders, attempt)
  call('HDEL', state, attempt .. ':holder', waiter .. ':waiter', waiter .. ':client')
  local token_text = int(token)
  call('SET', last_token_key, token_text)
  call('SET', key, waiter, 'PX', int(px(duration)))
  call('HSET', state, waiter .. ':holder', 'exclusive ' .. token_text .. ' ' .. lock_delay .. ' 0 ' .. client)
  call('ZADD', holders, int(lock_now + duration), waiter)
  call('PEXPIRE', holders, int(state_ttl))
  call('PUBLISH', channel, 'grant ' .. waiter .. ' ' .. token_text)
  return true
end

if hand_off_exclusive() then return 'released' end
