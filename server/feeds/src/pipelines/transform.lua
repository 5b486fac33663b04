-- Follows the pipeline's function, which is `transform`; see transform.rs. KEYS has the id of an
-- entry, and ARGV its names and values. It returns a boolean, or the new names and values.

local entry = {}
for index = 1, #ARGV, 2 do
  entry[ARGV[index]] = ARGV[index + 1]
end

local result = transform(entry, KEYS[1])
if not result or result == true then
  return result
elseif type(result) ~= "table" then
  return { err = "ERR the function must return a table, a boolean or nil" }
end

-- Lua's own conversion keeps only 14 digits of a number.
local function text_of(value)
  if type(value) ~= "number" then
    return value
  end
  local short = string.format("%.15g", value)
  return tonumber(short) == value and short or string.format("%.17g", value)
end

-- The fields of the entry keep their order. New ones follow, sorted by name.
local names, is_listed, new_names = {}, {}, {}
for index = 1, #ARGV, 2 do
  local name = ARGV[index]
  if result[name] and not is_listed[name] then
    names[#names + 1] = name
    is_listed[name] = true
  end
end
for name in pairs(result) do
  if type(name) ~= "string" then
    return { err = "ERR the name of a field must be a string" }
  elseif not is_listed[name] then
    new_names[#new_names + 1] = name
  end
end
table.sort(new_names)

local fields = {}
for _, list in ipairs({ names, new_names }) do
  for _, name in ipairs(list) do
    local value = text_of(result[name])
    if type(value) ~= "string" then
      return { err = "ERR the field '" .. name .. "' must be a string or a number" }
    end
    fields[#fields + 1] = name
    fields[#fields + 1] = value
  end
end
if #fields == 0 then
  return { err = "ERR the function has returned no field" }
end
return fields
