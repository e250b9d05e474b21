-- Queues a new exclusive waiter of priority 0 behind an exclusive holder, as `enqueue` in acquire.lua would.
local function join_exclusive()
  local key, state, holders, queue, tombstones = unpack(KEYS)
  local _, attempt, client, terms = unpack(ARGV)
  local duration, lock_delay, token_count, ttl, handoff_ttl, max_queue, needs_subscriber, is_direct, backlog, channel =
    string.match(terms, '^exclusive (%d+) (%d+) (%d+) (%d+) (%d+) (%d+) 0 (%d) (%d) (%d+) (.*)$')
  if not duration then return nil end

  -- The lock key names only an exclusive holder, and only the full form has a set of holders.
  local holder = call('MGET', key)[1]
  if not holder or holder == attempt then return nil end
  local held_until = tonumber(call('ZSCORE', holders, holder))
  if not held_until or call('ZSCORE', tombstones, attempt) then return nil end

  local head, head_score = unpack(call('ZRANGE', queue, '0', '0', 'WITHSCORES'))
  local head_attempt = head and string.match(head, ':(.*)') or ''
  local retained_until, was_full, holder_record, own_record, head_record = unpack(call('HMGET', state,
    'retained_until', 'next_waiter_expiry', holder .. ':holder', attempt .. ':waiter', head_attempt .. ':waiter'))
  if not retained_until or not holder_record or own_record then return nil end
  if was_full or call('ZCARD', queue) >= tonumber(max_queue) then return nil end

  local state_ttl = call('PTTL', state)
  local lock_now = retained_until - state_ttl
  if held_until <= lock_now or state_ttl < ttl + RETENTION then return nil end
  if head then
    local head_expires_at, head_entry = string.match(head_record or '', '^(%d+) %d+ %d+ (%S+)')
    if head_entry ~= head or tonumber(head_expires_at) <= lock_now then return nil end
  end

  local entry = string.format('%016.0f:', call('HINCRBY', state, 'last_sequence', '1')) .. attempt
  -- The words of `save_waiter`.
  local words = { int(lock_now + ttl), handoff_ttl, backlog, entry, 'exclusive', token_count, needs_subscriber, 'none',
    is_direct == '1' and duration or '0', lock_delay, channel }
  call('HSET', state, attempt .. ':waiter', table.concat(words, ' '), attempt .. ':client', client)
  call('ZADD', queue, '0', entry)
  if not head then call('PEXPIRE', queue, int(state_ttl)) end
  local is_head = not head or tonumber(head_score) > 0
  return { 'queued', is_head and 1 or 0, held_until - lock_now, 0 }
end

local queued = join_exclusive()
if queued then return queued end
