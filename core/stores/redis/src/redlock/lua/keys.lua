-- The keys of one lock on one node. It follows lua/common.lua in every script.
--
--   lock key    the record of the attempt that has this node's vote, or another library's value
--   last token  the highest fencing token of the hash slot
--   tombstone   of the request's attempt: `ended`, `revoked`, or the last round that it has withdrawn
--   replaced    the ids of the last leases that a copy has replaced
--
-- A record is `leasehold ATTEMPT ROUND TOKEN FLOOR LOCK_DELAY CLIENT`. The token is 0 until the vote is
-- confirmed. The floor is the last token before the record got its own.
--
-- The first arguments are the quarantine in milliseconds, and the attempt id.
local lock_key = next_key()
local last_token_key = next_key()
local tombstone_key = next_key()
local replaced_key = next_key()
local quarantine, attempt = next_number(), next_arg()

-- `value` is also false if the lock key is not a string.
local value, last_token, tombstone, replaced =
  unpack(call('MGET', lock_key, last_token_key, tombstone_key, replaced_key))
last_token = tonumber(last_token or 0)

local function parse(text)
  local id, round, token, floor, lock_delay, client = string.match(text, '^leasehold (%x+) (%d+) (%d+) (%d+) (%d+) (.*)')
  return id and { attempt = id, round = tonumber(round), token = tonumber(token), floor = tonumber(floor),
    lock_delay = lock_delay, client = client }
end

-- The record of the key's owner, unless the key is free or foreign.
local holder = value and parse(value)
local own = holder and holder.attempt == attempt and holder
local has_ended = tombstone == 'ended' or tombstone == 'revoked'

-- A full server rejects SET, unless the script has written already.
local has_written = false

local function delete()
  call('DEL', lock_key)
  value, has_written = false, true
end

local function strength(mark) return mark == 'revoked' and math.huge or mark == 'ended' and MAX_TOKEN or tonumber(mark) end

-- Sets a tombstone whose value was `old`. It is never weakened or shortened.
local function put_tombstone(key, old, mark, ttl)
  if old then
    ttl = math.max(ttl, call('PTTL', key))
    if strength(old) > strength(mark) then mark = old end
  end
  if not has_written then call('DEL', key) end
  call('SET', key, mark, 'PX', int(ttl))
end
