-- The record in the lock key, and tombstones. It follows keys.lua and lua/common.lua.

-- What keys.lua has consumed.
keys_read = 4
args_read = 3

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
