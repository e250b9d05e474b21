-- Helpers for every script. All durations are milliseconds.
--
-- ARGV[1] names the operation, for readers of SLOWLOG and MONITOR. Scripts consume their other
-- arguments and their keys in order.
local call = redis.call

-- How long an ended attempt is rejected. This is longer than any request can be in flight.
local ENDED_TOMBSTONE_TTL = 60000
local MAX_TOKEN = 9007199254740991

local keys_read, args_read = 0, 1

local function next_key()
  keys_read = keys_read + 1
  return KEYS[keys_read]
end

local function next_arg()
  args_read = args_read + 1
  return ARGV[args_read]
end

local function next_number() return tonumber(next_arg()) end

-- Lua and some Redis versions would write large numbers with an exponent.
local function int(number) return string.format('%.0f', number) end

local function checked_token(token)
  if token > MAX_TOKEN then error('LEASEHOLD_TOKEN_OVERFLOW') end
  return token
end

-- Returns the PX value for a key that must be gone after `duration`. Redis deletes a key only once
-- the clock has passed its expiry.
local function px(duration) return math.max(duration - 1, 1) end
