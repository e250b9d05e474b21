-- Reads a value, or watches it if it has a given version. ARGV: that version or '', a channel or '',
-- and for how long to watch. The flag is 1 if the version differs; otherwise the value is omitted.
local known_version = tonumber(next_arg())
local channel = next_arg()
local duration = next_number()
if version ~= known_version then return respond(1, true) end

if channel ~= '' then put_member(watchers_key, channel, duration) end
return respond(0, false)
