-- Answers the remaining calls of batch.lua.
local function run(each)
  keys_read, args_read = each.keys, each.args
  if each.operation == 'release' then return release() end
  local lock, request = load_lock(), read_request()
  local rejection = reject_data(lock)
  if rejection then return rejection end
  prepare(lock, request)
  local response = acquire(lock, request, each.operation == 'convert')
  finish(lock)
  return response
end

for _, each in ipairs(calls) do
  if #calls == 1 or not replies[each.index] then answer(each, run) end
end
return replies
