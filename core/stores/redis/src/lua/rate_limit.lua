-- Takes a rate limiter's permits, by the rules of the engine's recipes/rate_limiter/state.rs and
-- clock.rs. Times are microseconds. A peek writes nothing, and neither does a denied request, unless it
-- finds that the clock has stepped back.
--
-- The key is a hash with the fields of `State`. The log's entries are the fields `first` to `last`,
-- each `<time> <weight>`.
--
-- Returns {'allowed' or 'denied', remaining, retry after} or {'conflict', algorithm, window}.
local MAX_WAIT = 365 * 24 * 3600 * 1000000
local MAX_LAG = 3000000

local key = next_key()
local algorithm = next_arg()
local window = next_number()
local limit = next_number()
local capacity = next_number()
local weight = next_number()
local id = next_arg()
local max_ids_length = next_number()
local slots = next_number()
local retention_ms = next_number()
local operation = next_arg()

local state = call('HMGET', key, 'algorithm', 'window', 'at', 'used', 'ids', 'first', 'last', 'offset')
if operation == 'reset' then
  if state[1] then call('DEL', key) end
  return { 'allowed', capacity, 0 }
end
if state[1] and (state[1] ~= algorithm or tonumber(state[2]) ~= window) then
  return { 'conflict', state[1], tonumber(state[2]) }
end
local previous, used, ids = tonumber(state[3] or 0), tonumber(state[4] or 0), state[5] or ''
local oldest, last = tonumber(state[6] or 1), tonumber(state[7] or 0)
local offset = now_us < previous and tonumber(state[8]) or 0
if now_us + offset + MAX_LAG < previous then
  offset = previous - now_us
  if operation == 'take' then call('HSET', key, 'offset', int(offset)) end
end
local first, at, sliding = oldest, math.max(now_us + offset, previous), algorithm == 'sliding_window'

local function entry(index)
  local admitted_at, permits = string.match(call('HGET', key, int(index)), '(%d+) (%d+)')
  return tonumber(admitted_at), tonumber(permits)
end

local function respond(status, retry_after)
  return { status, math.max(math.floor(capacity - used), 0), retry_after }
end

if sliding then
  while first <= last do
    local admitted_at, permits = entry(first)
    if at - admitted_at < window then break end
    first, used = first + 1, used - permits
  end
else
  used = math.max(used - (at - previous) * limit / window, 0)
end

if string.find(ids, id, 1, true) then return respond('allowed', 0) end

local excess = used + weight - capacity
if excess > 0 then
  local wait = math.min(math.ceil(excess * window / limit), MAX_WAIT)
  if sliding then
    for index = first, last do
      local admitted_at, permits = entry(index)
      wait, excess = window - (at - admitted_at), excess - permits
      if excess <= 0 then break end
    end
  end
  return respond('denied', wait + math.min(at - now_us - offset, window))
end

if operation == 'peek' then return respond('allowed', 0) end

used = used + weight
local log = {}
if sliding then
  local slot, permits = math.ceil(window / slots), weight
  if first <= last and math.floor(previous / slot) == math.floor(at / slot) then
    permits = permits + select(2, entry(last))
  else
    last = last + 1
  end
  log = { 'first', int(first), 'last', int(last), int(last), int(at) .. ' ' .. int(permits) }
end
call('HSET', key, 'algorithm', algorithm, 'window', int(window), 'at', int(at), 'offset', int(offset),
  'used', string.format('%.17g', used), 'ids', string.sub(id .. ids, 1, max_ids_length), unpack(log))
local idle_after = sliding and window or used * window / limit
call('PEXPIRE', key, int(math.ceil(idle_after / 1000) + retention_ms))
for index = oldest, first - 1 do call('HDEL', key, int(index)) end
return respond('allowed', 0)
