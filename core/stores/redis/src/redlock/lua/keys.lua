-- The keys of one lock on one node. It follows lua/prelude.lua in every script, so shortcuts can use it.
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
local lock_key, last_token_key, tombstone_key, replaced_key = unpack(KEYS)
local quarantine = tonumber(ARGV[2])
local attempt = ARGV[3]

-- The round of a lease that its holder has received. No abort applies to it.
local FINAL_ROUND = MAX_TOKEN
-- How far an offered token may be from this node's clock, in milliseconds.
local MAX_OFFER_ERROR = 1000

-- `value` is also false if the lock key is not a string.
local value, last_token, tombstone, replaced =
  unpack(call('MGET', lock_key, last_token_key, tombstone_key, replaced_key))
last_token = tonumber(last_token or 0)

-- Returns a field of a section of INFO. A plain search is much faster than a pattern that is tried at
-- each position.
local function info(section, field)
  local _, colon = string.find(section, field .. ':', 1, true)
  return string.match(section, '^[%w%-]+', assert(colon, 'INFO reports no ' .. field) + 1)
end

-- Returns the least time since the node's start. INFO reports a difference of whole seconds, which can
-- be up to a second too high.
local function uptime(server) return (info(server, 'uptime_in_seconds') - 1) * 1000 end
