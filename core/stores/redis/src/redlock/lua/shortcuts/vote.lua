-- Grants a free lock with the client's offer as its fencing token, as vote.lua would.
local function accept_offer()
  local round, token_count, duration, _, offer, lock_delay, client = unpack(ARGV, 4)
  if value or tombstone then return nil end
  if last_token == 0 or offer - token_count < last_token then return nil end
  local time = redis.call('TIME')
  local now_us = time[1] * 1000000 + time[2]
  if math.abs(offer - now_us) > MAX_OFFER_ERROR * 1000 then return nil end
  local server = call('INFO', 'server')
  local run_id = info(server, 'run_id')
  if uptime(server) < math.max(quarantine, 2 * MAX_OFFER_ERROR) then return nil end

  local record = table.concat({ 'leasehold', attempt, round, offer, int(last_token), lock_delay, client }, ' ')
  -- NX spares a key that is not a string.
  if not call('SET', lock_key, record, 'PX', duration, 'NX') then return nil end
  call('SET', last_token_key, offer)
  return { run_id, now_us, { 'held', tonumber(offer), client } }
end

local granted = accept_offer()
if granted then return granted end
