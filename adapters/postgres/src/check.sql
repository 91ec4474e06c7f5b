DECLARE
    began timestamptz := clock_timestamp();
    callers_timeout text := current_setting('lock_timeout');
    -- Other transactions cannot read the token of an open one from the row. It is therefore shown in pg_locks, as
    -- two advisory locks that block nothing: (high_key + is_exclusive, high half) and (low_key, low half).
    hash bigint := hashtextextended(encode(lock_name, 'hex'), pg_typeof(NULL::{fences})::oid::bigint);
    high_key integer := (hash >> 32)::integer & ~1;
    low_key integer := hash::bit(32)::integer;
    seen bigint;
    blocker record;
BEGIN
    -- The time that an earlier holder has to end its transaction.
    PERFORM set_config('lock_timeout', '100ms', true);
    LOOP
        BEGIN
            -- The row stays locked until the transaction ends.
            INSERT INTO {fences} AS stored (name, any_token, exclusive_token)
            VALUES (lock_name, token, CASE WHEN is_exclusive THEN token ELSE 0 END)
            ON CONFLICT (name) DO UPDATE SET
                any_token = greatest(stored.any_token, excluded.any_token),
                exclusive_token = greatest(stored.exclusive_token, excluded.exclusive_token)
            RETURNING CASE WHEN is_exclusive THEN any_token ELSE exclusive_token END INTO seen;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            WITH shown AS (
                SELECT pid, classid::integer AS key, objid::bigint AS half FROM pg_locks
                WHERE locktype = 'advisory' AND objsubid = 2
                    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
            )
            SELECT pid, (high.half << 32) | low.half AS token INTO blocker
            FROM shown AS high JOIN shown AS low USING (pid)
            WHERE low.key = low_key AND (high.key = high_key + 1 OR high.key = high_key AND is_exclusive)
            ORDER BY 2 DESC LIMIT 1;

            IF blocker.token > token THEN
                seen := blocker.token;
                EXIT;
            ELSIF blocker.token < token THEN
                -- The blocker has lost its lock, and may be stopped for any length of time.
                BEGIN
                    PERFORM pg_terminate_backend(blocker.pid);
                EXCEPTION WHEN insufficient_privilege THEN
                    RAISE 'the session % of an earlier holder blocks the fence: terminate it, and use one role for all holders or grant them pg_signal_backend',
                        blocker.pid USING ERRCODE = 'lock_not_available';
                END;
                -- The session needs a moment to end, even if the caller's lock_timeout is over.
                CONTINUE WHEN clock_timestamp() - began < '5s';
            END IF;
            IF clock_timestamp() - began > coalesce(nullif(callers_timeout, '0'), '60s')::interval THEN
                RAISE 'another transaction has held the fence for %: shorten it, or raise lock_timeout',
                    clock_timestamp() - began USING ERRCODE = 'lock_not_available';
            END IF;
        END;
    END LOOP;
    IF token < seen THEN
        RAISE 'the fencing token % is stale: the resource has seen %', token, seen USING ERRCODE = 'SY001';
    END IF;

    PERFORM set_config('lock_timeout', callers_timeout, true),
        pg_try_advisory_xact_lock_shared(high_key + is_exclusive::integer, (token >> 32)::integer),
        pg_try_advisory_xact_lock_shared(low_key, token::bit(32)::integer);
    -- Tokens do not tell a shared holder whether another one has lost its lock, so a stopped one needs a time limit.
    IF NOT is_exclusive AND current_setting('idle_in_transaction_session_timeout') = '0' THEN
        PERFORM set_config('idle_in_transaction_session_timeout', '30s', true);
    END IF;
    RETURN '';
END
