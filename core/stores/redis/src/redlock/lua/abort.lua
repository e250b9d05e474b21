-- Withdraws the vote of a failed round, even if its request is still in flight. A vote that a later
-- round has taken over stays.
local round, tombstone_ttl = next_number(), next_number()

if own and own.round <= round then
  delete()
  -- No holder has got this token, and none has been stored since. It would keep the winner's lease from
  -- being copied here.
  if own.token == last_token then call('SET', last_token_key, int(own.floor)) end
end
put_tombstone(tombstone_key, tombstone, int(round), tombstone_ttl)
return reply('not_held')
