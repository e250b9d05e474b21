-- Extends a lease in the thin form and keeps that form, unless its lock-delay changes.
do
  local key, state = unpack(KEYS)
  local _, attempt, _, duration, lock_delay = unpack(ARGV)
  local holder, thin_state = unpack(call('MGET', key, state))
  local recorded_attempt, recorded_lock_delay = string.match(thin_state or '', '^(%x+) %d+ (%d+) ')
  if holder == attempt and recorded_attempt == attempt and recorded_lock_delay == lock_delay then
    local remaining = math.max(duration, call('PTTL', key) + 1)
    -- A renewal always writes, so that it fails on a replica. PEXPIRE is allowed when memory is full.
    call('PEXPIRE', key, int(px(remaining)))
    call('PEXPIRE', state, int(remaining + RETENTION))
    return 'renewed'
  end
end
