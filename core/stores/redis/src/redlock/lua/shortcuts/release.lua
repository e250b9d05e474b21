-- Ends the attempt that has the key and no tombstone, as release.lua would.
if value and not tombstone and string.match(value, '^leasehold (%x+) ') == attempt then
  local tombstone_ttl = ARGV[4]
  call('DEL', lock_key)
  call('SET', tombstone_key, 'ended', 'PX', tombstone_ttl)
  return { '', 0, { 'released' } }
end
