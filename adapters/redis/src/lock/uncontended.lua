-- Part 2: a lock with one owner, by SET NX PX and compare-and-delete.
--
-- The value of a lock is HEADER, and then these fields of each lease in MessagePack. A waiter has the same fields.
--   owner     CLIENT-CLAIM-SERIAL
--   state     holding, lingering, broken, or for a waiter queued or unordered
--   detail    the token of a holder, or the reason of a break
--   mode      exclusive, shared, read, or the number of permits
--   label
--   arrived   the time of the first request, in microseconds
--   since     the time of the grant, or of the arrival of a waiter
--   expires
--   length    the length of the last extension
--   is_woken  whether the owner has been woken in this state

local HEADER, FIELDS = 'synod-lock/1 ', 10

local has_waiters = call('EXISTS', queue_key) == 1

if operation == 'acquire' and not has_waiters then
  local ttl = tonumber(ARGV[3])
  local lease = cmsgpack.pack(owner, 'holding', next_token, ARGV[4], ARGV[5], micros, now, now + ttl, ttl, false)
  if call('SET', key, HEADER .. lease, 'NX', 'PX', ARGV[3]) then
    call('HSET', server_key, 'token', next_token)
    return 'granted\t' .. next_token .. '\t' .. id
  end
end

local value = redis.pcall('GET', key) or HEADER
if type(value) == 'table' and not value.err:find('WRONGTYPE') then
  return value
elseif type(value) == 'table' or value:sub(1, #HEADER) ~= HEADER then
  return redis.error_reply('FOREIGN ' .. key)
end

-- The holder has used the greatest token of its majority, which may be that of another server.
local raises_counter = operation == 'release' and tonumber(ARGV[4]) > counter

-- Most retries follow a refusal, and have nothing to release.
if operation == 'retry' and not value:find(owner, 1, true) then
  return 'not held'
end

if operation == 'release' and ARGV[3] == '0' and not has_waiters then
  local _, offset, holder, state = pcall(cmsgpack.unpack_limit, value, FIELDS, #HEADER)
  if offset == -1 and holder == owner and state == 'holding' then
    call('DEL', key)
    if raises_counter then
      call('HSET', server_key, 'token', ARGV[4])
    end
    return 'ended'
  end
end

if operation == 'renew' and not has_waiters then
  local _, offset, holder, state, token, mode, label, arrived, began, expires, _, is_woken =
    pcall(cmsgpack.unpack_limit, value, FIELDS, #HEADER)
  if offset == -1 and holder == owner and state == 'holding' and token == ARGV[4] and expires > now and not is_woken then
    local ttl = tonumber(ARGV[3])
    local lease = cmsgpack.pack(owner, state, token, mode, label, arrived, began, now + ttl, ttl, false)
    -- A full server refuses this write. Part 4 then renews the lease.
    if redis.pcall('SET', key, HEADER .. lease, 'PX', ARGV[3]).ok then
      return 'granted\t' .. token .. '\t' .. id
    end
  end
end

