-- Grants a free lock with the client's offer as its fencing token, if that is acceptable. Otherwise it
-- reserves the lock for one round, and proposes a token. An offer of 0 stands for none.
local round = next_number()
local token_count = next_number()
local duration = next_number()
local vote_duration = next_number()
local offer = next_number()
local lock_delay = next_arg()
local client = next_arg()

-- The clock stands in for tokens that the node has forgotten, and an offer may be behind it. So the node
-- must have a last token, and must have been up for too long to have lost a recent one.
local function accepts_offer()
  return last_token > 0 and offer - token_count >= last_token
    and math.abs(offer - now_us) <= MAX_OFFER_ERROR * 1000 and uptime(server) >= 2 * MAX_OFFER_ERROR
end

if has_ended then return reply('cancelled') end
if tombstone and round <= tonumber(tombstone) then return lost() end
if value and not own then return busy() end
local refusal = quarantined()
if refusal then return refusal end

local record = own or { attempt = attempt, round = round, token = 0, lock_delay = lock_delay, client = client }
if not own and accepts_offer() then
  record.token = offer
  return save(record, duration) and held(record) or busy()
end
local confirmed = record.token > 0
-- This node's clock may be wrong, so the client adds the time of a majority.
local token = checked_token(confirmed and record.token or last_token + token_count)
record.round = math.max(record.round, round)
return save(record, vote_duration) and reply('vote', token, confirmed and 1 or 0) or busy()
