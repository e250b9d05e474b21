-- Reads a value, or watches it if it has a given version. ARGV: that version or '', a channel or '',
-- and for how long to watch. The flag is 1 if the version differs; otherwise the value is omitted.
local known_version = tonumber(next_arg())
local channel = next_arg()
local duration = next_number()
if version ~= known_version then return respond(1, true) end

if channel ~= '' then
  call('ZREMRANGEBYSCORE', watchers_key, '-inf', int(now))
  call('ZADD', watchers_key, 'GT', int(now + duration), channel)
  call('PEXPIRE', watchers_key, int(math.max(call('PTTL', watchers_key), px(duration))))
end
return respond(0, false)
