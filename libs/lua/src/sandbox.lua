-- Builds the environments of scripts. It runs once, before any script; see sandbox.rs.

local version = ...
local globals, null = _G, cjson.null
local error, pcall, type, loadstring, concat = error, pcall, type, loadstring, table.concat

-- These reach files, change functions that outlive a script, or make finalizers.
dofile, loadfile, print, getfenv, setfenv, newproxy = nil
-- The rest of this library reaches files and processes.
os = { clock = os.clock }

local function unwrap_error(ok, ...)
  if not ok and type((...)) == "table" and type((...).err) == "string" then
    return false, (...).err
  end
  return ok, ...
end

-- Scripts expect the error of a command as a string.
function globals.pcall(...)
  return unwrap_error(pcall(...))
end

local function handle_error(handler, ok, ...)
  if ok then
    return true, ...
  end
  local _, result = pcall(handler, (...))
  return false, result
end

-- Lua's own xpcall runs the handler inside the hook that stops a script, where nothing can stop
-- the handler.
function xpcall(body, handler)
  return handle_error(handler, pcall(body))
end

-- Lua's own load accepts bytecode, and calls the reader inside the parser, where a garbage
-- collection can free the chunk's name. This one reads the whole text first.
function load(reader, name)
  local ok, code = pcall(function()
    local pieces = {}
    for piece in function() return reader() end do
      if piece == "" then
        break
      end
      pieces[#pieces + 1] = piece
    end
    return concat(pieces)
  end)
  if not ok then
    return nil, code
  end
  return loadstring(code, name or "=(load)")
end

local major, minor, patch = version:match("(%d+)%.(%d+)%.(%d+)")
local loading_api = {
  log = redis.log,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REDIS_VERSION = version,
  REDIS_VERSION_NUM = major * 65536 + minor * 256 + patch,
}
for name, value in pairs(loading_api) do
  redis[name] = value
end
loading_api.register_function, redis.register_function = redis.register_function, nil
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3

-- These do nothing: the server always logs a script's writes, not its text, and has no debugger.
function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

local function refuse_write()
  error("Attempt to modify a readonly table", 2)
end

local strict = {
  __index = function(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
  end,
}

-- An empty table that shows the content of another. The guards know it by the entry at `null`.
local function view(content, shown_metatable)
  local metatable = { __index = content, __newindex = refuse_write, [null] = content }
  metatable.__metatable = shown_metatable or false
  return setmetatable({}, metatable), metatable
end

local running = {}
for name, value in pairs(globals) do
  running[name] = type(value) == "table" and view(value) or value
end
-- Valkey's name of the same table.
running.server = running.redis
getmetatable("").__metatable = view({ __index = running.string })

local environment, switch = view(running, view({ __index = view(running) }))
running._G = environment

local loading_view = view(setmetatable(loading_api, strict))

return {
  environment = environment,
  switch = switch,
  running = setmetatable(running, strict),
  loading = setmetatable({ redis = loading_view, server = loading_view }, strict),
}
