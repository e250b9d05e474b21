-- Turns a round's vote into a lease, if its fencing tokens are above all earlier ones on this node.
-- The lock has had no other token since the vote. The slot's last token also rises with other locks.
local round = next_number()
local token_count = next_number()
local duration = next_number()
local token = checked_token(next_number())

if not own then return lost() end
if own.token ~= token and (own.round ~= round or token - token_count < own.floor) then return lost() end
own.token = token
save(own, duration)
return held(own)
