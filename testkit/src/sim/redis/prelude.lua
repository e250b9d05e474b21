-- Sets up the environment of a script. An error is a table with an `err` field, which `redis.call`
-- raises and `redis.pcall` returns. Globals are read-only, so that no state leaks between scripts.
local host = ...
local globals, position, pcall = host.globals, host.position, host.globals.pcall

local redis = {
  call = host.call,
  pcall = host.pcall,
  sha1hex = host.sha1hex,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = "7.0.15", REDIS_VERSION_NUM = 0x0007000f,
  log = function() end,
  replicate_commands = function() return true end,
}

globals.pcall = function(...)
  local function convert(ok, ...)
    if ok then return true, ... end
    local failure = host.unwrap_error((...))
    if type(failure) == "table" and type(failure.err) == "string" then failure = failure.err end
    return false, failure
  end
  return convert(pcall(...))
end

function redis.error_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return host.error_table("wrong number or type of arguments")
  end
  if text:sub(1, 1) ~= "-" then text = "-" .. text end
  return host.error_table(text)
end

function redis.status_reply(...)
  local text = ...
  if select("#", ...) ~= 1 or type(text) ~= "string" then
    return host.error_table("wrong number or type of arguments")
  end
  return { ok = text }
end

local function reject_write() error("Attempt to modify a readonly table", 2) end

globals.redis = redis
for _, name in ipairs({ "redis", "string", "table", "math" }) do
  globals[name] = setmetatable({}, { __index = globals[name], __newindex = reject_write })
end
globals._G = host.environment

-- The environment's `__index` is a table because a function would slow down every access to a
-- global. This function runs only for missing names.
setmetatable(globals, {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
})
setmetatable(host.environment, { __index = globals, __newindex = reject_write })

local function handler(failure)
  failure = host.unwrap_error(failure)
  if type(failure) ~= "table" then failure = { err = "ERR " .. tostring(failure) } end
  failure.source, failure.line = position()
  return failure
end

return function(script) return xpcall(script, handler) end
