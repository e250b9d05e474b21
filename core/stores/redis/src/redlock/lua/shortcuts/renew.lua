-- Extends a confirmed lease, as renew.lua would.
do
  local duration, lock_delay = unpack(ARGV, 4)
  local owner, token, floor, client = string.match(value or '', '^leasehold (%x+) %d+ (%d+) (%d+) %d+ (.*)')
  if owner == attempt and token ~= '0' then
    local time = redis.call('TIME')
    local run_id = info(call('INFO', 'server'), 'run_id')
    -- Unlike SET, this is allowed when memory is full, and permits the next write.
    call('PEXPIRE', lock_key, int(math.max(duration, call('PTTL', lock_key))))
    local record = table.concat({ 'leasehold', attempt, int(FINAL_ROUND), token, floor, lock_delay, client }, ' ')
    if record ~= value then call('SET', lock_key, record, 'KEEPTTL') end
    return { run_id, time[1] * 1000000 + time[2], { 'held', tonumber(token), client } }
  end
end
