-- Answers the acquires of batch.lua for exclusive locks of which the server has no record. It writes the
-- thin form, which holders.lua describes: the lock key, and one string as the state.
do
  -- The lock key, the state, the holders, the queue and the tombstones. The last token follows them.
  local OWN_KEYS = 5
  local now_text = int(now_us)

  -- Returns what a grant needs of a request's terms, or false for another mode. Most calls have the same.
  local parsed = {}
  local function parse(text)
    if parsed[text] == nil then
      local duration, lock_delay, token_count = string.match(text, '^exclusive (%d+) (%d+) (%d+)')
      parsed[text] = duration ~= nil and {
        token_count = tonumber(token_count), times = int(now + duration) .. ' ' .. lock_delay,
        key_ttl = int(px(duration)), state_ttl = int(duration + ENDED_TOMBSTONE_TTL),
      }
    end
    return parsed[text]
  end

  local function grant(each)
    local attempt, client = ARGV[each.args + 1], ARGV[each.args + 2]
    local terms, last_token_key = parse(ARGV[each.args + 3]), KEYS[each.keys + OWN_KEYS + 1]
    local token, token_text = next_token(0, terms.token_count), now_text
    local last_token = tonumber(call('SET', last_token_key, token_text, 'GET') or 0)
    if last_token + terms.token_count > now_us then
      -- The clock has not advanced. The old value is restored first, because `next_token` can fail.
      call('SET', last_token_key, int(last_token))
      token = next_token(last_token, terms.token_count)
      token_text = int(token)
      call('SET', last_token_key, token_text)
    end
    call('SET', KEYS[each.keys + 1], attempt, 'PX', terms.key_ttl)
    local state = attempt .. ' ' .. token_text .. ' ' .. terms.times .. ' ' .. client
    call('SET', KEYS[each.keys + 2], state, 'PX', terms.state_ttl)
    return token
  end

  local candidates, keys = {}, {}
  for _, each in ipairs(calls) do
    if each.operation == 'acquire' and parse(ARGV[each.args + 3]) then
      for key = 1, OWN_KEYS do keys[OWN_KEYS * #candidates + key] = KEYS[each.keys + key] end
      candidates[#candidates + 1] = each
    end
  end
  local are_all_free = keys[1] and call('EXISTS', unpack(keys)) == 0
  for _, each in ipairs(candidates) do
    if are_all_free or #candidates > 1 and call('EXISTS', unpack(KEYS, each.keys + 1, each.keys + OWN_KEYS)) == 0 then
      answer(each, grant)
    end
  end
  if unanswered == 0 then return replies end
end
