-- Written by commit 845aac3e. Never record this file again: users cannot either.
-- Each line restores one key, without its expiry. Waiters are absent, since they last for 10 s.
--
-- The clock of the server began at 2200-01-01. The server had one replica.
-- Client 1 has acquired the lock "job" for 10 minutes, with the label "released" and the token 7258118401432741.
-- The limiter "api" has reserved 2 units and then 1 for "ada", under each quota of tests/it/released.rs.
-- It has taken 5 units for "bob" three times, from a token bucket: with the script of 4cfb0ae and a count of 10, with this
-- commit and 1,000, and as at first. After a minute, this commit took one more of 1,000 and left 489; that is not recorded.
-- The replica then hung. After 5 s, the server refused a lock, and marked its count of replicas as "stopped".
-- From a token bucket of 10 in 100 s, it has taken 5 units for "cy" at second 55, and 1 after a step of the clock back to
-- second 5. At second 60, this commit took one more and left 3; that is not recorded.
redis.call('SET', 'synod:limit:{api:ada}:bucket:8640000000000', '1 7258118401488357 7260710401442662 0 010')
redis.call('SET', 'synod:limit:{api:ada}:fixed:8640000000000', '1 7258118401503711 7257600000000000 0 03')
redis.call('RPUSH', 'synod:limit:{api:ada}:log:8640000000000', '1 7258118401480024 7258118401480024 0 02', '1 7258118401517309 7258118401517309 2 03')
redis.call('SET', 'synod:limit:{api:ada}:queue:8640000000000', '1 7258118401500614 7260710401456552 0 010')
redis.call('SET', 'synod:limit:{api:ada}:sliding:8640000000000', '1 7258118401506566 7257600000000000 0 03')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000', '1 7258118401541431 7262524801533581 0 10')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000:raised', '1')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000', '1 07258118405313551 7258118465313551 0 010')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000:stepped', '49990875')
redis.call('SET', 'synod:lock:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118401432741\169exclusive\168released\207\000\025\2018a\014\028\165\207\000\000\006\153\233\145\173\152\207\000\000\006\153\233\154\213X\206\000\009\039\192\194')
redis.call('HSET', 'synod:server', 'replicas', '58b639b9f2d72be16e29cec5f8ec27da2f6bd095 1 stopped', 'id', '58b639b9f2d72be16e29cec5f8ec27da2f6bd095', 'process', 'table: 0x555a6fbf11e0', 'since', '0', 'checked', '7258118401422', 'token', '7258118401432741')
