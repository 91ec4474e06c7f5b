-- The beginning of the scripts for locks and limiters. Both need the server's clock: the clocks of
-- the clients may differ. A refusal gets a code of its own, which proves that nothing was written.

local has_time, time = pcall(redis.call, 'TIME')
if not has_time then
  return redis.error_reply('NOTIME ' .. (time.err or time))
end

