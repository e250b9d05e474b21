-- Returns those of the keys that hold a record. The others may be large values of an application.
local PREFIX = 'leasehold '
local locks = {}
for _, key in ipairs(KEYS) do
  if redis.pcall('GETRANGE', key, 0, #PREFIX - 1) == PREFIX then table.insert(locks, key) end
end
return locks
