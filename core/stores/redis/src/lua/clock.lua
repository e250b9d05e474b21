-- The server's clock.
local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local now = math.floor(now_us / 1000)

-- Returns the last of `count` new tokens. Each hash slot keeps its last token in a key that never
-- expires, and the clock keeps tokens increasing if that key is lost.
local function next_token(previous, count) return checked_token(math.max(previous + count, now_us)) end
