-- Part 3: the rules of `synod_lock::server::LockState`, with two differences. A waiter without a subscription loses its
-- position at its turn. Unordered waiters are recorded, by client and claim, so that a release can wake one.

local WAITER_TTL, MAX_LEASES = 10000, 16384
local leases = {}

local function load()
  local offset = value == HEADER and -1 or #HEADER
  while offset ~= -1 do
    local rest, its_owner, state, detail, mode, label, began, expires, length, is_woken =
      cmsgpack.unpack_limit(value, FIELDS, offset)
    offset = rest
    -- After the clock has stepped back, a dead holder would keep the lock for the length of the step.
    expires = math.min(expires, now + length)
    if expires > now then
      leases[#leases + 1] = {
        owner = its_owner, state = state, detail = detail, mode = mode, label = label,
        since = began, expires = expires, length = length, is_woken = is_woken,
      }
    end
  end
end

-- Writes the leases that have not ended. The key expires with the last of them.
local function save()
  local parts, last = { HEADER }, now
  for _, lease in ipairs(leases) do
    if lease.state ~= 'ended' then
      parts[#parts + 1] = cmsgpack.pack(lease.owner, lease.state, lease.detail, lease.mode, lease.label,
        lease.since, lease.expires, lease.length, lease.is_woken)
      last = math.max(last, lease.expires)
    end
  end
  local changed = table.concat(parts)
  -- A full server accepts all writes of a script whose first write needs no memory, so holders can renew and release.
  call('PEXPIRE', key, format('%d', last - now))
  if last > now and changed ~= value then
    call('SET', key, changed, 'PX', format('%d', last - now))
  end
end

local function extend(lease, length)
  lease.expires, lease.length = now + length, length
end

local function become(lease, state, detail)
  lease.state, lease.detail, lease.is_woken = state, detail or '', false
end

local function waits(lease)
  return lease.state == 'queued' or lease.state == 'unordered'
end

local function shares(mode)
  return mode == 'shared' or mode == 'read'
end

-- Returns the holder that expires first, and a function that tells whether the holders admit a mode.
local function holders()
  local first, count, permits = nil, 0, math.huge
  for _, lease in ipairs(leases) do
    if lease.state == 'holding' or lease.state == 'lingering' then
      count, permits = count + 1, math.min(permits, tonumber(lease.mode) or 0)
      if not first or lease.expires < first.expires then
        first = lease
      end
    end
  end
  return first, function(mode)
    return not first or (shares(first.mode) and shares(mode)) or count < math.min(permits, tonumber(mode) or 0)
  end
end

-- Returns the lease of this owner, and the unordered waiter of its claim.
local function find()
  local claim, own, waiter = owner:match('^.*%-'), nil, nil
  for _, lease in ipairs(leases) do
    if lease.state == 'unordered' and lease.owner:find(claim, 1, true) then
      waiter = lease
    elseif lease.owner == owner then
      own = lease
    end
  end
  return own, waiter
end

local function renew(lease, token, ttl)
  if lease.state == 'broken' then
    return 'broken\t' .. lease.detail
  elseif lease.state == 'holding' and lease.is_woken then
    return 'recalled'
  elseif lease.state ~= 'holding' or lease.detail ~= token then
    return 'not held'
  end
  extend(lease, ttl)
  return 'granted\t' .. token .. '\t' .. id
end

-- Grants the lock to a new owner or to a waiter, or lets it wait.
local function acquire(lease, ttl, mode, label, waiting)
  -- The first attempt of a claim yields to a woken waiter, or a client that locks in a loop would starve all others. Later
  -- attempts do not yield, so servers that have woken different waiters cannot block each other.
  local yields = not lease and waiting == 'unordered'
  if not lease and #leases < MAX_LEASES then
    lease = { mode = mode, label = label, since = now, expires = now }
    become(lease, waiting == 'no' and 'ended' or waiting)
    leases[#leases + 1] = lease
  end
  local holder, admits = holders()
  local first, previous
  for _, other in ipairs(leases) do
    if other == lease and lease.state ~= 'unordered' then
      break
    elseif other.state == 'queued' or (yields and other.state == 'unordered' and other.is_woken) then
      first, previous = first or other, other
    end
  end
  if lease then
    lease.owner = owner
    if not first and admits(lease.mode) then
      become(lease, 'holding', next_token)
      lease.since = now
      extend(lease, ttl)
      call('HSET', server_key, 'token', next_token)
      return 'granted\t' .. next_token .. '\t' .. id
    end
    lease.is_woken = false
    extend(lease, math.min(ttl, WAITER_TTL))
  end
  -- Each waiter watches only its predecessor, so that an expiry causes one request.
  local by, watched = holder or first, previous or holder
  return format('blocked\t%s\t%d', by and by.label or '', watched and watched.expires - now or WAITER_TTL)
end

local function release(lease, linger)
  if lease.state == 'lingering' or lease.state == 'broken' then
    return 'not held'
  elseif lease.state == 'holding' and linger > 0 then
    become(lease, 'lingering')
    extend(lease, linger)
  else
    become(lease, 'ended')
  end
  return 'ended'
end

-- Wakes an owner once. Returns false if its client has no subscription.
local function notify(lease)
  if lease.is_woken then
    return true
  end
  lease.is_woken = true
  -- An ACL may forbid the channel. The client then polls.
  return redis.pcall('PUBLISH', server_key .. ':' .. lease.owner:match('^%x+'), lease.owner) ~= 0
end

-- Wakes the next holder, recalled readers and broken leases.
local function wake()
  local _, admits = holders()
  local recalls = false
  for _, lease in ipairs(leases) do
    -- A woken unordered waiter reserves nothing and may have stalled, so the next release wakes another.
    if waits(lease) and not (lease.state == 'unordered' and lease.is_woken and operation == 'release') then
      recalls = not admits(lease.mode)
      if recalls or notify(lease) then
        break
      end
      become(lease, 'ended')
    end
  end
  for _, lease in ipairs(leases) do
    if lease.state == 'broken' or (recalls and lease.state == 'holding' and lease.mode == 'read') then
      notify(lease)
    end
  end
end

if not pcall(load) then
  return redis.error_reply('FOREIGN ' .. key)
end

if operation == 'inspect' then
  local lines = { 'leases' }
  for _, lease in ipairs(leases) do
    lines[#lines + 1] = format('%s\t%s\t%s\t%s\t%s\t%d\t%d', lease.owner, lease.label, lease.mode, lease.state,
      lease.detail, math.max(now - lease.since, 0), lease.expires - now)
  end
  return table.concat(lines, '\n')
end

local own, waiter = find()
local lease, outcome = own or waiter, 'not held'
if operation == 'acquire' and own and not waits(own) then
  outcome = renew(own, own.detail, tonumber(ARGV[3]))
elseif operation == 'acquire' then
  outcome = acquire(lease, tonumber(ARGV[3]), ARGV[4], ARGV[5], ARGV[6])
elseif operation == 'renew' and own then
  outcome = renew(own, ARGV[4], tonumber(ARGV[3]))
elseif operation == 'release' and lease then
  outcome = release(lease, tonumber(ARGV[3]))
  if waiter then
    become(waiter, 'ended')
  end
elseif operation == 'retry' and own then
  outcome = release(own, 0)
  if outcome == 'ended' and not waiter then
    become(own, 'unordered')
    extend(own, math.min(own.length, WAITER_TTL))
  end
elseif operation == 'break' and lease then
  become(lease, 'broken', ARGV[3])
  extend(lease, lease.length)
  outcome = 'ended'
end
-- Two claims that each miss a majority would otherwise wake each other without end.
if operation ~= 'retry' then
  wake()
end
save()
if raises_counter then
  call('HSET', server_key, 'token', ARGV[4])
end
return outcome
