/**
 * server_time() returns the server's clock as TIME does: {seconds, µs}, as strings. now_ms() returns it in ms.
 *
 * ElastiCache Serverless has refused TIME in scripts. The clock is then read with a resolution of 1 ms, as the
 * difference between the expiry of a key and its remaining time. That needs Redis 7.
 */
export const serverTime = `
local function server_time()
  local time = redis.pcall('TIME')
  if not time.err then
    return time
  end
  for _, key in ipairs(KEYS) do
    local expiry = redis.pcall('PEXPIRETIME', key)
    local is_missing = expiry == -2
    if is_missing then
      redis.call('SET', key, '', 'PX', 60000)
      expiry = redis.call('PEXPIRETIME', key)
    end
    local remaining = type(expiry) == 'number' and redis.call('PTTL', key) or 0
    if is_missing then
      redis.call('DEL', key)
    end
    if remaining > 0 then
      local now = string.format('%.0f', expiry - remaining)
      return {string.sub(now, 1, -4), string.sub(now, -3) .. '000'}
    end
  end
  -- Raises the refusal.
  return redis.call('TIME')
end

local function now_ms()
  local time = server_time()
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
`;
