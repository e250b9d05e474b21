-- Changes a semaphore's capacity. ARGV: expected capacity, new capacity, version of the last resize.
-- Returns {'changed', version} or {'unchanged', current mode or '', version}.
local MAX_PREVIOUS_CAPACITIES = 8
local lock = load_lock()
local from = next_number()
local to = next_number()
local expected_version = next_number()

find_holder(lock)
grant_waiters(lock)
local record = get_capacity(lock)
local version = record and record.version or 0
local current = lock.holder and lock.holder.mode or is_foreign(lock) and 'exclusive'
if record and (not current or permits(current)) then current = permits_mode(0, record.capacity) end
if version ~= expected_version or current and not is_compatible(current, permits_mode(0, from)) then
  finish(lock)
  return { 'unchanged', current or '', version }
end

local previous = {}
for capacity in string.gmatch(record and record.previous or '', '%d+') do
  if capacity ~= int(from) and capacity ~= int(to) then table.insert(previous, capacity) end
end
table.insert(previous, int(from))
if #previous > MAX_PREVIOUS_CAPACITIES then table.remove(previous, 1) end
version = use_token(lock, next_token(lock.last_token, 1))
save_capacity(lock, { capacity = to, previous = table.concat(previous, ' '), version = version })

-- Moves a holder or waiter to the new capacity, and returns its permit count.
local function update_capacity(member, save)
  local count, capacity = permits(member.mode or '')
  if capacity ~= from then return 0 end
  member.mode = permits_mode(count, to)
  save(lock, member)
  return count
end

for _, attempt in ipairs(call('ZRANGE', lock.holders, 0, -1)) do
  update_capacity(get_holder(lock, attempt), save_record)
end
for _, entry in ipairs(call('ZRANGE', lock.queue, 0, -1)) do
  local waiter = waiter_at(lock, entry)
  if waiter and update_capacity(waiter, save_waiter) > to then remove_waiter(lock, waiter) end
end
find_holder(lock)
grant_waiters(lock)
finish(lock)
return { 'changed', version }
