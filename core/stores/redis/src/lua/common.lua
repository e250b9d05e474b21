-- Helpers for every script. All times are milliseconds of the server's clock.
--
-- ARGV[1] names the operation, for readers of SLOWLOG and MONITOR. Scripts consume their other
-- arguments and their keys in order.
local call = redis.call
local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local now = math.floor(now_us / 1000)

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

-- Returns the last of `count` new tokens. Each hash slot keeps its last token in a key that never
-- expires, and the clock keeps tokens increasing if that key is lost.
local function next_token(previous, count) return checked_token(math.max(previous + count, now_us)) end

-- Returns the PX value for a key that must be gone after `duration`. Redis deletes a key only once
-- the clock has passed its expiry.
local function px(duration) return math.max(duration - 1, 1) end
