-- A versioned value.
--
--   entry       hash: `version`, `expires_at` (0 for never) and `value`
--   watchers    sorted set: notification channels by the time until which they watch
--   last token  of the hash slot. Versions are tokens, so they keep increasing after an entry is gone.
--
-- Scripts return {flag, version, ms left or -1, value}, with version 0 for a missing entry.
local entry_key = next_key()
local watchers_key = next_key()
local last_token_key = next_key()
local fields = call('HMGET', entry_key, 'version', 'expires_at')
local last_version, expires_at = tonumber(fields[1] or 0), tonumber(fields[2] or 0)
-- After a migration to a node whose clock is ahead, only the key's ttl is right.
if expires_at > 0 then expires_at = math.max(expires_at, now + call('PTTL', entry_key)) end
local version = (expires_at == 0 or expires_at > now) and last_version or 0

local function respond(flag, with_value)
  if version == 0 then return { flag, 0, -1, '' } end
  local value = with_value and call('HGET', entry_key, 'value') or ''
  return { flag, version, expires_at == 0 and -1 or expires_at - now, value }
end
