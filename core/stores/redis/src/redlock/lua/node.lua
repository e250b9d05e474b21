-- The node's identity, and the record in its lock key. It follows record.lua and lua/clock.lua.

-- INFO is the slowest command here. A script that only follows a vote needs neither the node's identity
-- nor its uptime.
local operation = ARGV[1]
local follows_vote = operation == 'confirm' or operation == 'abort'
local server = not follows_vote and call('INFO', 'server')

local run_id = server and info(server, 'run_id') or ''

local function reply(...) return { run_id, now_us, { ... } } end

local stored_token = holder and holder.token

-- Returns a reply if the node may have lost a lease that is still valid.
local function quarantined()
  local remaining = quarantine - uptime(server)
  return quarantine > 0 and remaining > 0 and reply('quarantined', remaining)
end

local function has_wrong_type() return not value and call('PTTL', lock_key) ~= -2 end

-- Gives the key to `record.attempt` for `duration`. An owner's time is never shortened. Returns false,
-- and changes nothing, if the key is not a string.
local function save(record, duration)
  local has_new_token = record.token > 0 and record.token ~= stored_token
  local floor = not has_new_token and record.floor or last_token
  local text = table.concat({ 'leasehold', record.attempt, int(record.round), int(record.token), int(floor),
    record.lock_delay, record.client }, ' ')
  if own then
    -- Unlike SET, this is allowed when memory is full, and permits the script's later writes.
    call('PEXPIRE', lock_key, int(math.max(duration, call('PTTL', lock_key))))
    if text ~= value then call('SET', lock_key, text, 'KEEPTTL') end
  elseif not call('SET', lock_key, text, 'PX', int(duration), value and 'XX' or 'NX') then
    return false
  end
  if has_new_token then
    -- A grant changes the last token in any case, which abort.lua relies on. A copy must not raise it
    -- from its own token, or the node could reject the next copy.
    local step = record.round == FINAL_ROUND and record.token == last_token and 0 or 1
    call('SET', last_token_key, int(math.max(record.token, last_token + step)))
  end
  return true
end

local function held(record) return reply('held', record.token, record.client) end

local function lost()
  if tombstone == 'revoked' then return reply('lost', 'revoked') end
  if holder and not own then return reply('lost', 'superseded') end
  local is_foreign = value and not holder or has_wrong_type()
  return reply('lost', is_foreign and 'overwritten' or 'expired')
end

-- Identifies the owner of a key that exists, across nodes. A foreign value may be large or confidential.
local function owner_id()
  return holder and holder.attempt or value and redis.sha1hex(value) or 'wrong type'
end

local function busy()
  local ttl = call('PTTL', lock_key)
  if not holder then return reply('busy', owner_id(), ttl) end
  return reply('busy', owner_id(), ttl, holder.token, tonumber(holder.lock_delay), holder.client)
end
