-- Written by commit d84831b1. Never record this file again: users cannot either.
-- Each line restores one key, without its expiry. Waiters are absent, since they last for 10 s.
--
-- The clock of the server began at 2200-01-01.
-- Client 1 has acquired the lock "job" for 10 minutes, with the label "released" and the token 7258118400878294.
-- The limiter "api" has reserved 2 units and then 1 for "ada", under each quota of tests/it/released.rs.
-- It has taken 5 units for "bob" three times, from a token bucket: with the script of 4cfb0ae and a count of 10, with this
-- commit and 1,000, and as at first. After a minute, this commit took one more of 1,000 and left 489; that is not recorded.
redis.call('SET', 'synod:limit:{api:ada}:bucket:8640000000000', '1 7258118401000000 7260710400000000 0 010')
redis.call('SET', 'synod:limit:{api:ada}:fixed:8640000000000', '1 7258118401000000 7257600000000000 0 03')
redis.call('RPUSH', 'synod:limit:{api:ada}:log:8640000000000', '1 7258118400000000 7258118400000000 0 02', '1 7258118401000000 7258118401000000 2 03')
redis.call('SET', 'synod:limit:{api:ada}:queue:8640000000000', '1 7258118401000000 7260710400000000 0 010')
redis.call('SET', 'synod:limit:{api:ada}:sliding:8640000000000', '1 7258118401000000 7257600000000000 0 03')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000', '1 7258118402000000 7262524802000000 0 10')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000:raised', '1')
redis.call('SET', 'synod:lock:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118400878294\169exclusive\168released\207\000\025\2018a\005\166\214\207\000\000\006\153\233\145\171n\207\000\000\006\153\233\154\211.\206\000\009\039\192\194')
redis.call('HSET', 'synod:server', 'id', 'e3b4580f21ed4fb5be349c681c2a971f65015f95', 'process', 'table: 0x5647d3508290', 'since', '0', 'checked', '7258118400845', 'token', '7258118400878294')
