-- Answers the releases of batch.lua whose locks have the thin form, which holders.lua describes. It runs
-- before clock.lua, because it does not need the time.
do
  local candidates, keys = {}, {}
  for _, each in ipairs(calls) do
    if each.operation == 'release' and ARGV[each.args + 2] == '0' then
      candidates[#candidates + 1] = each
      keys[2 * #candidates - 1] = KEYS[each.keys + 1]
      keys[2 * #candidates] = KEYS[each.keys + 2]
    end
  end
  -- MGET returns nil for a hash, which is the state in the full form.
  local values = keys[1] and call('MGET', unpack(keys))
  local function released() return 'released' end
  local ended_keys = {}
  for index, each in ipairs(candidates) do
    local holder, thin_state = values[2 * index - 1], values[2 * index]
    if holder == ARGV[each.args + 1] and thin_state then
      ended_keys[#ended_keys + 1] = keys[2 * index - 1]
      ended_keys[#ended_keys + 1] = keys[2 * index]
      answer(each, released)
    end
  end
  if ended_keys[1] then call('DEL', unpack(ended_keys)) end
  if unanswered == 0 then return replies end
end
