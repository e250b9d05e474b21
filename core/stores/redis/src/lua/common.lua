-- Helpers for the general part of every script.
--
-- ARGV[1] names the operation, for readers of SLOWLOG and MONITOR. Scripts consume their other
-- arguments and their keys in order.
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

local function checked_token(token)
  if token > MAX_TOKEN then error('LEASEHOLD_TOKEN_OVERFLOW') end
  return token
end
