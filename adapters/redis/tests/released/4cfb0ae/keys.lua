-- Written by commit 4cfb0ae, on a server whose clock began at 2200-01-01. Never record this file again: users cannot either.
-- Each line restores one key, without its expiry. Waiters are absent, since they last for 10 s.
--
-- Client 1 has acquired the lock "job" for 10 minutes, with the label "released" and the token 7258118402860702.
-- The limiter "api" has reserved 2 units and then 1 for "ada", under each quota of tests/it/released.rs.
redis.call('SET', 'synod:limit:{api:ada}:bucket:8640000000000', '1 7258118402948414 7260710402901196 0 10')
redis.call('SET', 'synod:limit:{api:ada}:fixed:8640000000000', '1 7258118403026471 7257600000000000 0 3')
redis.call('RPUSH', 'synod:limit:{api:ada}:log:8640000000000', '1 7258118402945336 7258118402945336 0 2', '1 7258118403056767 7258118403056767 2 3')
redis.call('SET', 'synod:limit:{api:ada}:queue:8640000000000', '1 7258118403005668 7260710402908055 0 10')
redis.call('SET', 'synod:limit:{api:ada}:sliding:8640000000000', '1 7258118403032816 7257600000000000 0 3')
redis.call('SET', 'synod:lock:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118402860702\169exclusive\168released\207\000\025\2018a#\230\158\207\000\000\006\153\233\145\179,\207\000\000\006\153\233\154\218\236\206\000\009\039\192\194')
redis.call('HSET', 'synod:server', 'id', 'bad1242fde5e24477d2af912b1cc2be3d4c575e7', 'since', '0', 'checked', '7258118402868', 'token', '7258118402860702')
