-- Keeps one client's waiters alive. It mirrors queue/rules/heartbeat.rs.
-- ARGV: for each waiter its attempt id, waiter ttl, hand-off ttl and backlog.
-- Returns {attempts that have left the queue, is head, ms left, foreign}, as in acquire.lua.
local lock, attempts, longest_ttl = load_lock(), {}, nil
while args_read < #ARGV do
  local attempt = next_arg()
  local ttl = next_number()
  local handoff_ttl = next_arg()
  local backlog = next_arg()
  table.insert(attempts, attempt)
  local field = attempt .. ':waiter'
  local unchanged, entry = string.match(call('HGET', lock.state, field) or '', '^%d+ %d+ %d+( (%S+).*)')
  if entry and call('ZSCORE', lock.queue, entry) then
    call('HSET', lock.state, field, int(lock.now + ttl) .. ' ' .. handoff_ttl .. ' ' .. backlog .. unchanged)
    lock.own_waiters[attempt], longest_ttl = true, math.max(ttl, longest_ttl or 0)
  end
end
if longest_ttl then retain(lock, lock.now + longest_ttl) end
find_holder(lock)
grant_waiters(lock)
finish(lock)

local left = {}
for _, attempt in ipairs(attempts) do
  if not lock.own_waiters[attempt] then table.insert(left, attempt) end
end
local head = call('ZRANGE', lock.queue, 0, 0)[1]
local is_head = head and lock.own_waiters[string.match(head, ':(.*)')]
local is_busy = lock.holder or is_foreign(lock)
return { left, is_head and 1 or 0, is_busy and time_until_free(lock) or -1, is_foreign(lock) and 1 or 0 }
