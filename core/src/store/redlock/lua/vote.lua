-- Reserves a free lock for one round, and proposes a fencing token.
local round, token_count, duration = next_number(), next_number(), next_number()
local lock_delay, client = next_arg(), next_arg()

if has_tombstone(attempt) then return reply('cancelled') end
if has_tombstone(attempt .. ':' .. int(round)) then return lost() end
if value and value ~= attempt then return busy() end
local refusal = quarantined()
if refusal then return refusal end

local record = own or { attempt = attempt, round = round, token = 0, lock_delay = lock_delay, client = client }
local confirmed = record.token > 0
local token = confirmed and record.token or next_token(last_token, token_count)
record.round = math.max(record.round, round)
save(record, duration)
return reply('vote', token, confirmed and 1 or 0)
