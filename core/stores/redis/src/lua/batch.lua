-- The script for acquires and releases. It runs one call, or the merged calls of different locks.
--
-- KEYS are those of each call's lock, and ARGV the calls, each of which is one of
--   'acquire' or 'convert', and a request as `read_request` lists it
--   'release', the attempt id, and the ttl of its tombstone or 0
-- The reply is that of the only call, or a list with the reply of each, which may be an error.
--
-- Uncontended locks are answered first, and share their commands. The script then returns, unless a
-- call is left for batch_general.lua. Defining that file's functions takes longer than such a lock.
local calls, replies = {}, {}
do
  local position = 1
  while ARGV[position] do
    local operation = ARGV[position]
    -- The numbers of keys and arguments before this call's own.
    calls[#calls + 1] = { index = #calls + 1, operation = operation, keys = 0, args = position }
    position = position + (operation == 'release' and 3 or 4)
  end
  for index, each in ipairs(calls) do each.keys = (index - 1) * #KEYS / #calls end
end
local unanswered = #calls

-- Sets a call's reply to the result of `run`. An error fails only that call.
local function answer(each, run)
  unanswered = unanswered - 1
  if #calls == 1 then
    replies = run(each)
    return
  end
  local succeeded, result = pcall(run, each)
  if not succeeded and type(result) ~= 'table' then result = { err = result } end
  replies[each.index] = result
end
