-- Written by commit 9d79b000. Never record this file again: users cannot either.
-- Each line restores one key, without its expiry. Waiters are absent, since they last for 10 s.
--
-- The clock of the server began at 2200-01-01. The server had one replica.
-- Client 1 has acquired the lock "job" for 10 minutes, with the label "released" and the token 7258118400502220.
-- Before that, it has acquired "job" with the `lock_prefix` "shared:" in the same way, with the token 7258118400492252.
-- The limiter "api" has reserved 2 units and then 1 for "ada", under each quota of tests/it/released.rs.
-- It has taken 5 units for "bob" three times, from a token bucket: with the script of 4cfb0ae and a count of 10, with this
-- commit and 1,000, and as at first. After a minute, this commit took one more of 1,000 and left 489; that is not recorded.
-- It has charged "di" 25 units, to a token bucket of 10.
-- The replica then hung. After 5 s, the server refused a lock, and marked its count of replicas as "stopped".
-- From a token bucket of 10 in 100 s, it has taken 5 units for "cy" at second 55, and 1 after a step of the clock back to
-- second 5. At second 60, this commit took one more and left 3; that is not recorded.
redis.call('SET', 'shared:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118400492252\169exclusive\168released\207\000\025\2018`\255\194\220\207\000\000\006\153\233\145\169\236\207\000\000\006\153\233\154\209\172\206\000\009\039\192\194')
redis.call('SET', 'synod:limit:{api:ada}:bucket:8640000000000', '1 7258118400605058 7260710400527955 0 010')
redis.call('SET', 'synod:limit:{api:ada}:fixed:8640000000000', '1 7258118400630404 7257600000000000 0 03')
redis.call('RPUSH', 'synod:limit:{api:ada}:log:8640000000000', '1 7258118400587959 7258118400587959 0 02', '1 7258118400661903 7258118400661903 2 03')
redis.call('SET', 'synod:limit:{api:ada}:queue:8640000000000', '1 7258118400619521 7260710400546042 0 010')
redis.call('SET', 'synod:limit:{api:ada}:sliding:8640000000000', '1 7258118400647485 7257600000000000 0 03')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000', '1 7258118400712357 7262524800708381 0 10')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000:raised', '1')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000', '1 07258118405201401 7258118465201401 0 010')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000:stepped', '50006240')
redis.call('SET', 'synod:limit:{api:di}:bucket:8640000000000', '1 7258118400732951 7279718400732951 0 010')
redis.call('SET', 'synod:lock:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118400502220\169exclusive\168released\207\000\025\2018`\255\233\204\207\000\000\006\153\233\145\169\246\207\000\000\006\153\233\154\209\182\206\000\009\039\192\194')
redis.call('HSET', 'synod:server', 'replicas', '0f40c3bb9c23334044eed14f15bbdfad8f43d475 1 stopped', 'id', '0f40c3bb9c23334044eed14f15bbdfad8f43d475', 'process', 'table: 0x5612ba58c420', 'since', '0', 'checked', '7258118400502', 'token', '7258118400502220')
