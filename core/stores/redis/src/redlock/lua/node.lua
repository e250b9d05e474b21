-- One lock on one node. It follows lua/common.lua in every script.
--
--   lock key    the id of the attempt that has this node's vote, or another library's value
--   state       hash: that attempt's `attempt`, `round`, `token`, `floor`, `lock_delay` and `client`. The
--               token is 0 until the vote is confirmed. The floor is the last token before the record got its own.
--   tombstones  sorted set: ended attempts and rounds, by the time until which they are rejected
--   last token  the highest fencing token of the hash slot
--
-- The first arguments are the quarantine in milliseconds, and the attempt id.
local lock_key = next_key()
local state_key = next_key()
local tombstones_key = next_key()
local last_token_key = next_key()
local quarantine, attempt = next_number(), next_arg()

-- The round of a lease that its holder has received. No abort applies to it.
local FINAL_ROUND = MAX_TOKEN
-- The state outlives the lock key, which would otherwise look foreign for a moment.
local STATE_MARGIN = 1000

-- INFO is the slowest command here. A script that only follows a vote needs neither the node's identity
-- nor its uptime.
local operation = ARGV[1]
local follows_vote = operation == 'confirm' or operation == 'abort' or operation == 'release'
local server = not follows_vote and call('INFO', 'server')

-- A plain search is much faster than a pattern that is tried at each position.
local function info(field)
  local _, colon = string.find(server, field .. ':', 1, true)
  return string.match(server, '^[%w%-]+', assert(colon, 'INFO reports no ' .. field) + 1)
end

local run_id = server and info('run_id') or ''

local function reply(...) return { run_id, now_us, { ... } } end

local value = redis.pcall('GET', lock_key)
local wrong_type = type(value) == 'table'
if wrong_type and not string.find(value.err, 'WRONGTYPE') then call('GET', lock_key) end

local state = call('HMGET', state_key, 'floor', 'attempt', 'round', 'token', 'lock_delay', 'client')
local last_token = tonumber(call('GET', last_token_key) or 0)
-- The record of the key's owner, unless the key is free or foreign.
local holder = value and value == state[2] and { attempt = value, round = tonumber(state[3]),
  token = tonumber(state[4]), floor = tonumber(state[1]), lock_delay = state[5], client = state[6] }
local own = value == attempt and holder
local stored_token = holder and holder.token

-- Returns the least time since the node's start. INFO reports a difference of whole seconds, which can
-- be up to a second too high.
local function uptime() return (tonumber(info('uptime_in_seconds')) - 1) * 1000 end

-- Returns a reply if the node may have lost a lease that is still valid.
local function quarantined()
  local remaining = quarantine - uptime()
  return quarantine > 0 and remaining > 0 and reply('quarantined', remaining)
end

local function has_tombstone(id)
  return tonumber(call('ZSCORE', tombstones_key, id) or 0) > now
end

local function put_tombstone(id, ttl)
  call('ZREMRANGEBYSCORE', tombstones_key, '-inf', int(now))
  call('ZADD', tombstones_key, 'GT', int(now + ttl), id)
  call('PEXPIRE', tombstones_key, int(math.max(call('PTTL', tombstones_key), ttl)))
end

-- Gives the key to `record.attempt` for `duration`. An owner's time is never shortened.
local function save(record, duration)
  if value == record.attempt then
    duration = math.max(duration, call('PTTL', lock_key))
    -- Unlike SET, this is allowed when memory is full, and permits the script's later writes.
    call('PEXPIRE', lock_key, int(duration))
  else
    call('SET', lock_key, record.attempt, 'PX', int(duration))
  end
  if record.token > 0 and record.token ~= stored_token then
    -- A grant changes the last token in any case, which abort.lua relies on. A copy must not raise it
    -- from its own token, or the node could reject the next copy.
    local step = record.round == FINAL_ROUND and record.token == last_token and 0 or 1
    call('SET', last_token_key, int(math.max(record.token, last_token + step)))
    record.floor = last_token
  end
  call('HSET', state_key, 'attempt', record.attempt, 'round', int(record.round), 'token', int(record.token),
    'floor', int(record.floor or last_token), 'lock_delay', record.lock_delay, 'client', record.client)
  call('PEXPIRE', state_key, int(duration + STATE_MARGIN))
end

local function delete() call('DEL', lock_key, state_key) end

local function held(record) return reply('held', record.token, record.client) end

local function lost()
  if has_tombstone(attempt .. ':revoked') then return reply('lost', 'revoked') end
  return reply('lost', value and value ~= attempt and 'superseded' or 'expired')
end

-- Identifies the key's owner across nodes. A foreign value may be large or confidential.
local function owner_id()
  return holder and holder.attempt or wrong_type and 'wrong type' or redis.sha1hex(value)
end

local function busy()
  local ttl = call('PTTL', lock_key)
  if not holder then return reply('busy', owner_id(), ttl) end
  return reply('busy', owner_id(), ttl, holder.token, tonumber(holder.lock_delay), holder.client)
end
