-- Written by commit 0d6dc23b. Never record this file again: users cannot either.
-- Each line restores one key, without its expiry. Waiters are absent, since they last for 10 s.
--
-- The clock of the server began at 2200-01-01. The server had one replica.
-- Client 1 has acquired the lock "job" for 10 minutes, with the label "released" and the token 7258118400334776.
-- Before that, it has acquired "job" with the `lock_prefix` "shared:" in the same way, with the token 7258118400125401.
-- Between the two, a client with a list of three servers has acquired and released "order:1". The list of client 1 has only
-- this server. Both clients know it as cache.example:6379.
-- The limiter "api" has reserved 2 units and then 1 for "ada", under each quota of tests/it/released.rs.
-- It has taken 5 units for "bob" twice, from a token bucket: with a count of 10, and then of 1,000. After a minute, this
-- commit took one more of 1,000 and left 989; that is not recorded.
-- It has charged "di" 25 units, to a token bucket of 10.
-- The replica then hung. After 7 s, the server refused a lock, and marked its count of replicas as "stopped".
-- From a token bucket of 10 in 100 s, it has taken 5 units for "cy" at second 55, and 1 after a step of the clock back to
-- second 5. At second 60, this commit took one more and left 3; that is not recorded.
redis.call('SET', 'shared:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118400125401\169exclusive\168released\207\000\025\2018`\250)\217\207\000\000\006\153\233\145\168}\207\000\000\006\153\233\154\208=\206\000\009\039\192\194')
redis.call('SET', 'synod:limit:{api:ada}:bucket:8640000000000', '1 7258118400340136 7260710400337935 0 010')
redis.call('SET', 'synod:limit:{api:ada}:fixed:8640000000000', '1 7258118400349382 7257600000000000 0 03')
redis.call('RPUSH', 'synod:limit:{api:ada}:log:8640000000000', '1 7258118400356951 7258118400356951 0 02', '1 7258118400359956 7258118400359956 2 03')
redis.call('SET', 'synod:limit:{api:ada}:queue:8640000000000', '1 7258118400344698 7260710400342377 0 010')
redis.call('SET', 'synod:limit:{api:ada}:sliding:8640000000000', '1 7258118400354180 7257600000000000 0 03')
redis.call('SET', 'synod:limit:{api:bob}:bucket:8640000000000', '1 7258118400366089 7258204800366058 140 01000')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000', '1 07258118405000000 7258118465000000 0 010')
redis.call('SET', 'synod:limit:{api:cy}:bucket:100000000:stepped', '50000000')
redis.call('SET', 'synod:limit:{api:di}:bucket:8640000000000', '1 7258118400368924 7279718400368924 0 010')
redis.call('SET', 'synod:lock:job', 'synod-lock/1 \217$00000000000000000000000000000001-0-0\167holding\1767258118400334776\169exclusive\168released\207\000\025\2018`\253[\184\207\000\000\006\153\233\145\169N\207\000\000\006\153\233\154\209\014\206\000\009\039\192\194')
redis.call('HSET', 'synod:server', 'replicas', '3e691288f738285b0b70dc3610848790a9b8e9ba 1 stopped', 'id', '3e691288f738285b0b70dc3610848790a9b8e9ba', 'process', 'table: 0x560cbab081e0', 'since', '0', 'checked', '7258118400334', 'addresses', '3e691288f738285b0b70dc3610848790a9b8e9ba+\009cache.example:6379\009', 'lists', '1 7258118407300 7258118400100 0', 'usual', '', 'names', '\010shared:job\010synod:lock:job', 'longer_names', '\010synod:lock:order:', 'token', '7258118400334776')
