-- Writes a value if the version matches. ARGV: name, expected version, ttl or '', value.
-- The flag is 1 if it was written, and the value is then omitted.
local name = next_arg()
local expected_version = next_number()
local ttl = tonumber(next_arg())
local value = next_arg()
if version ~= expected_version then return respond(0, true) end

local last_token = math.max(last_version, tonumber(call('GET', last_token_key) or 0))
version = next_token(last_token, 1)
remaining = ttl or -1
-- First, so that nothing changes if publishing is not permitted.
for _, channel in ipairs(call('ZRANGEBYSCORE', watchers_key, int(set_time(watchers_key) + 1), '+inf')) do
  call('PUBLISH', channel, 'kv ' .. name)
end
-- The entry is deleted too, because HSET would keep its expiry.
call('DEL', watchers_key, entry_key)
call('SET', last_token_key, int(version))
call('HSET', entry_key, 'version', int(version), 'value', value)
if ttl then call('PEXPIRE', entry_key, int(ttl)) end
return respond(1, false)
