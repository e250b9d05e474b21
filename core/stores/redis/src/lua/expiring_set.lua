-- A sorted set of members by their expiry, which itself expires with its last member.
--
-- Like a lock, it has a clock of its own, which survives a migration to another node. See `lock_time`.

-- Returns the time on the set's clock, and its key's ttl.
local function set_time(key)
  local ttl = call('PTTL', key)
  if ttl < 0 then return now, 0 end
  return call('ZRANGE', key, -1, -1, 'WITHSCORES')[2] - ttl, ttl
end

local function has_member(key, member)
  local expires_at = call('ZSCORE', key, member)
  return expires_at and tonumber(expires_at) > set_time(key)
end

-- Keeps `member` for at least `duration`.
local function put_member(key, member, duration)
  if duration <= 0 then return end
  local set_now, ttl = set_time(key)
  call('ZREMRANGEBYSCORE', key, '-inf', int(set_now))
  call('ZADD', key, 'GT', int(set_now + duration), member)
  if duration > ttl then call('PEXPIRE', key, int(duration)) end
end
