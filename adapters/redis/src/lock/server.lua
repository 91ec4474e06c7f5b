-- Part 1 of the lock script: the checks of the server, its quarantine and its tokens.
--
-- KEYS[1]  a hash:  id       the run_id at the last check
--                   parent   the replication id before the last promotion
--                   since    the start of the last quarantine
--                   checked  the time of the last check
--                   token    the greatest token of any lock
-- KEYS[2]  the lock
-- KEYS[3]  a sorted set of its waiters, by their arrival
-- KEYS[4]  a hash with the record of each waiter
-- ARGV     acquire         OWNER TTL MODE LABEL WAITING QUARANTINE
--          renew           OWNER TTL TOKEN
--          release, retry  OWNER LINGER USED
--          break           OWNER REASON
--          inspect         OWNER
--          check, end quarantine
--
-- Times are in milliseconds. Numbers are written with '%d', because Lua's own conversion keeps only 14 digits.

local server_key, key, queue_key, waiters_key = unpack(KEYS)
local operation, owner = ARGV[1], ARGV[2]
local call, format, tonumber = redis.call, string.format, tonumber

-- INFO costs more than a lock, so a busy server reuses the result. No server saves, restarts and is reconnected this fast.
local ID_INTERVAL = 2
local SETTINGS_INTERVAL = 100

local stored = redis.pcall('HMGET', server_key, 'id', 'since', 'checked', 'token')
if stored.err and not stored.err:find('WRONGTYPE') then
  return stored
end
local id, since, checked = stored[1] or '', tonumber(stored[2] or 0), tonumber(stored[3] or 0)
local counter = tonumber(stored[4] or 0)
if stored.err or not (since and checked and counter) then
  return redis.error_reply('FOREIGN ' .. server_key)
end

local time = call('TIME')
local micros = time[1] * 1000000 + time[2]
local now = (micros - micros % 1000) / 1000

-- Holders renew and release without these checks: the leases that a server still has are valid.
if (operation == 'acquire' and math.abs(now - checked) >= ID_INTERVAL) or not key then
  local run_id = call('INFO', 'server'):match('run_id:(%x+)')
  if not key or run_id ~= id or now - now % SETTINGS_INTERVAL ~= checked - checked % SETTINGS_INTERVAL then
    local replication = call('INFO', 'replication')
    if not replication:find('role:master', 1, true) then
      return redis.error_reply('READONLY replica')
    end
    local policy = call('INFO', 'memory'):match('maxmemory_policy:(%S+)')
    if policy ~= 'noeviction' then
      return redis.error_reply('EVICTS ' .. (policy or 'unknown'))
    end
    -- A primary that has been a replica in between has its old run_id, and may have older data. Zeros mean no promotion.
    local parent = replication:match('master_replid2:0*(%x*)') or ''
    if parent ~= '' and parent ~= call('HGET', server_key, 'parent') then
      call('HSET', server_key, 'parent', parent)
      since = now
    end
  end
  -- A flush removes the id. A dump and a promoted replica have the id of another process.
  if run_id ~= id or since > now then
    id, since = run_id, now
  end
  if operation == 'end quarantine' then
    since = 0
  end
  call('HSET', server_key, 'id', id, 'since', format('%d', since), 'checked', format('%d', now))
end
if not key then
  return id
end

local next_token
if operation == 'acquire' then
  local quarantine = since + ARGV[7] - now
  if quarantine > 0 then
    return redis.error_reply(format('QUARANTINE %d', quarantine))
  end
  -- The counter survives a step of the clock, and the clock survives a loss of data.
  next_token = format('%d', math.max(counter + 1, micros))
end

