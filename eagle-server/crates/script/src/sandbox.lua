-- The globals of a script. Runs once for each interpreter, before any script, when the globals have all their functions.
--
-- Tables that scripts share (the globals, redis, string, ...) are read-only in Redis. Stock Lua has no such tables, so
-- scripts get faces: empty tables that read through to the real ones and refuse to be written. Functions that bypass
-- metatables have guards, so that a face cannot be told from what is behind it, and nothing behind it can be reached.

-- reals: face -> real table. metas: face -> what getmetatable says. registering: `redis` while a library is loaded.
local reals, metas, readonly, undeclared, registering = ...
local G = _G

local function protect(real, shown)
  local face = setmetatable({}, { __index = real, __newindex = readonly, __metatable = false })
  reals[face] = real
  metas[face] = shown
  return face
end

-- Without environments of functions, there is no way around the globals.
G.getfenv, G.setfenv, G.print = nil

for _, name in ipairs({ "string", "table", "math", "coroutine", "cjson", "cmsgpack", "struct", "bit", "redis", "os" }) do
  G[name] = G[name] and protect(G[name])
end
-- Valkey's name for it.
G.server = G.redis

local strings = getmetatable("")
strings.__metatable = protect({ __index = G.string })

local undeclared_meta = protect({ __index = undeclared })
setmetatable(G, { __index = undeclared, __metatable = false })

-- What a library sees while it is being loaded: only what registers functions.
local loading = setmetatable({}, { __index = undeclared, __metatable = false })
loading.redis = protect(setmetatable(registering, { __index = undeclared, __metatable = false }), undeclared_meta)
loading.server = loading.redis

local globals = { __index = G, __newindex = readonly, __metatable = false }
local face = setmetatable({}, globals)
reals[face] = G
metas[face] = undeclared_meta
G._G = face

return { face, globals, loading, protect({ __is_cjson_array = true }) }
