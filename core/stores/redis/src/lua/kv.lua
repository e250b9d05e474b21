-- A versioned value.
--
--   entry       hash: `version` and `value`. It has the value's ttl.
--   watchers    expiring set of notification channels
--   last token  of the hash slot. Versions are tokens, so they keep increasing after an entry is gone.
--
-- Scripts return {flag, version, ms left or -1, value}, with version 0 for a missing entry.
local entry_key = next_key()
local watchers_key = next_key()
local last_token_key = next_key()
local last_version = tonumber(call('HGET', entry_key, 'version') or 0)
local remaining = call('PTTL', entry_key)
-- A key still exists in the millisecond of its expiry.
local version = remaining == 0 and 0 or last_version

local function respond(flag, with_value)
  if version == 0 then return { flag, 0, -1, '' } end
  local value = with_value and call('HGET', entry_key, 'value') or ''
  return { flag, version, remaining, value }
end
