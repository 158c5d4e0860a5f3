-- Fills the keys k1, k2, ... of the selected database for the commands in the file `commands`.
--
-- ARGV: the section of that file, the number of keys, the elements of each key, and the bytes of an element (0 for numbers).
-- A list also gets the element `mark` after every fourth one.
-- Returns up to 2,000 names of elements from all over a key, in no order. The first one is from the middle.
local section, keys, len, bytes = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
local text = string.rep('task=send_mail&queue=default&retries=0&state=waiting&', bytes / 50 + 1)

local function element(i)
  local scattered = i * 2654435761 % 4294967296
  if bytes == 0 then
    return string.format('%.0f', 100000000000 + scattered)
  end
  return string.format('%010.0f', scattered) .. string.sub(text, 1, bytes - 10)
end

local function name(i)
  return ({ hash = 'field' .. i, json = '$.field' .. i, stream = i .. '-1' })[section] or element(i)
end

local add = {
  string = function(key, i) redis.call('APPEND', key, element(i)) end,
  hyperloglog = function(key, i) redis.call('PFADD', key, element(i)) end,
  hash = function(key, i) redis.call('HSET', key, name(i), element(i)) end,
  set = function(key, i) redis.call('SADD', key, element(i)) end,
  -- The scores are also positions in Sicily.
  zset = function(key, i) redis.call('ZADD', key, string.format('%.0f', 3479099956230698 + i * 1000000), element(i)) end,
  json = function(key, i) redis.call('JSON.SET', key, name(i), '"' .. element(i) .. '"') end,
  list = function(key, i)
    redis.call('RPUSH', key, element(i))
    if i % 4 == 0 then
      redis.call('RPUSH', key, 'mark')
    end
  end,
  stream = function(key, i) redis.call('XADD', key, name(i), 'job', element(i)) end,
}

if section == 'json' then
  redis.call('JSON.SET', 'k1', '$', '{"number":1,"flag":true,"text":"a","array":[1,2,3],"object":{"a":1}}')
end
for i = 1, len do
  add[section]('k1', i)
end
if section == 'string' or section == 'hyperloglog' then
  -- A string that has grown is stored in pieces.
  redis.call('SET', 'k1', redis.call('GET', 'k1'))
elseif section == 'hash' then
  redis.call('HSET', 'k1', 'number', 1)
elseif section == 'zset' then
  -- A dense set that was written often would get its table back at the next write.
  redis.call('ZRANGESTORE', 'fresh', 'k1', 0, -1)
  redis.call('RENAME', 'fresh', 'k1')
elseif section == 'stream' then
  redis.call('XGROUP', 'CREATE', 'k1', 'new', 0)
  redis.call('XGROUP', 'CREATE', 'k1', 'busy', 0)
  redis.call('XREADGROUP', 'GROUP', 'busy', 'worker', 'STREAMS', 'k1', '>')
end
for number = 2, keys do
  redis.call('COPY', 'k1', 'k' .. number)
end

local names = {}
for n = 0, math.min(len, 2000) - 1 do
  names[n + 1] = name((math.floor(len / 2) + n * 7919) % len + 1)
end
return names
