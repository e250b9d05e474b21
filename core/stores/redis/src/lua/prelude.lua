-- The start of every script, with all that a shortcut may use. Durations are milliseconds.
--
-- Redis runs a script's function definitions on every call, which takes longer than a common request.
-- The files in shortcuts/ therefore come before those definitions. Each is a guarded copy of one
-- transition: it returns from the script if all of its guards pass, and otherwise changes nothing.
local call = redis.call

local MAX_TOKEN = 9007199254740991
-- How long an ended attempt is rejected. This is longer than any request can be in flight.
local ENDED_TOMBSTONE_TTL = 60000
-- A lock's state outlives each of its leases and waiters by at least this.
local RETENTION = ENDED_TOMBSTONE_TTL
-- Added to the score of a reader in the queue.
local READER_SCORE = 2 ^ 33

-- Lua and some Redis versions would write large numbers with an exponent, and `%d` has only 32 bits on
-- some servers.
local function int(number) return string.format('%.0f', number) end

-- Returns the PX value for a key that must be gone after `duration`. Redis deletes a key only once
-- the clock has passed its expiry.
local function px(duration) return math.max(duration - 1, 1) end
