-- Written by commit 0d6dc23b. Never record this file again: users cannot either.
-- This is PostgreSQL 15's `pg_dump --no-owner --no-privileges --inserts` without its comments and psql commands,
-- and then the prepared branches.
--
-- The server has the history 7729051747007832036, and restarts at each change of its clock. The tables of locks, sagas and
-- the XA log each have a mark.
-- With the server's clock at 2019-12-31:
--   loss    The counter "invoices" began at 1, and was never used. The statement of `after_data_loss` then ran, and a
--           client noticed the loss at 1,577,750,400,436 ms.
--   ids     The counter "tickets" then began at 1. Its `max_id` is 2^31 - 1, so it has not skipped for that loss.
-- With the clock at 2020-01-01, so that leases and pauses are over:
--   lock    "abandoned" was acquired twice, for 30 s. Both holders passed the fence, and the second did not release it.
--   ids     Worker 1 has reserved "orders" in Layout::BIGINT from 1,800,000,600,000 ms for 30 s. One segment of 1,000
--           was taken from "tickets".
--   outbox  Key "a" has the message "failed" in its queue, and "unfetched" that no relay has seen. Key "b" has the dead
--           letter "dead", which stops the message "stopped". Each has the header "origin: released".
--           The topic "orders" has the subscriptions "audit" and "default". Only the latter has sent "shared" of key "a".
--   inbox   The consumer "billing" has recorded "seen".
--   saga    "1" of "order" has the input "a lamp". The steps "reserve" and "charge" have recorded "receipt" at the barrier,
--           and the process ended before "charge" answered.
--   cache   The change log "users" was read, which created it with the empty key. It then got the keys "ada" and "bob".
-- With the clock at 2200-01-01, so that leases last:
--   lock    "held" was acquired for 10 minutes, with the label "released". "free" was acquired for as long, with
--           the token 7258118401471891. It was released, and has kept its row.
--   path    A client has read a record. Its URL had the search_path "app", which did not reach the server, as behind a
--           pooler. So it has marked `synod_locks` by a comment.
--   XA      Seat 0 of the manager "bank" has prepared two transactions in the parties "a" and "b". Each branch inserts the
--           number of its transaction into `transfers`. XaLogTable has the commit of the first, and nothing of the second.
BEGIN;

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

CREATE FUNCTION public.synod_fences(lock_name bytea, token bigint, is_exclusive boolean) RETURNS bytea
    LANGUAGE plpgsql
    AS $$DECLARE
    began timestamptz := clock_timestamp();
    callers_timeout text := current_setting('lock_timeout');
    -- Other transactions cannot read the token of an open one from the row. It is therefore shown in pg_locks, as
    -- two advisory locks that block nothing: (high_key + is_exclusive, high half) and (low_key, low half).
    hash bigint := hashtextextended(encode(lock_name, 'hex'), pg_typeof(NULL::synod_fences)::oid::bigint);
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
            INSERT INTO synod_fences AS stored (name, any_token, exclusive_token)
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
$$;

CREATE FUNCTION public.synod_inbox_require(needed text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF needed <> 'inbox 1' THEN
        RAISE 'the tables have the format "inbox 1", and this program needs "%": use the release that has created them, or choose another name', needed
            USING ERRCODE = 'SY010';
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION public.synod_inbox_uninstall() RETURNS void
    LANGUAGE sql
    AS $$DROP TABLE IF EXISTS "synod_inbox"; DROP FUNCTION "synod_inbox_require", "synod_inbox_uninstall"$$;

CREATE PROCEDURE public.synod_locks(IN requests bytea[], IN is_borrowed boolean, IN flushes boolean, IN needs_fsync boolean, IN sweeps boolean, INOUT result bytea)
    LANGUAGE plpgsql
    AS $_$
DECLARE
    answers bytea[];
    next record;
    patience text := '1s';
    needs_flush boolean := false;
    stale bytea[];
    -- A notice also leaves after a commit that is not flushed, or whose wait for a standby was
    -- cancelled. The waiter must then confirm its grant by a commit of its own.
    tells_token boolean := flushes AND current_setting('synchronous_standby_names') = '';
BEGIN
    -- COMMIT fails inside a transaction of the caller, which could roll a reported grant back.
    IF is_borrowed OR current_setting('transaction_isolation') <> 'read committed' THEN
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    END IF;
    result := "synod_locks_list"(0, '');
    IF needs_fsync AND (current_setting('fsync') = 'off' OR EXISTS (SELECT FROM pg_class
        WHERE oid IN ($synod$"synod_locks"$synod$::regclass, $synod$"synod_locks_leases"$synod$::regclass) AND relpersistence <> 'p'))
    THEN
        RETURN;
    END IF;

    -- All batches lock their rows in the order of the names, so they cannot deadlock.
    -- A request is a name, an owner of 32 bytes, and an operation.
    FOR next IN SELECT substr(name, 5) AS name, substr(request, length(name) + 1) AS rest, position
        FROM unnest(requests) WITH ORDINALITY AS batch (request, position), "synod_locks_text"(request, 1) AS name
        ORDER BY 1, position
    LOOP
        BEGIN
            patience := set_config('lock_timeout', patience, true);
            answers[next.position] := "synod_locks_decide"(next.name, next.rest, tells_token);
            -- A batch that holds rows waits less than the batches that wait for those rows.
            patience := replace(patience, '1s', '250ms');
            -- A crash may undo a request that is answered by Blocked (2) or Leases (7). A waiter
            -- then enters the queue again.
            needs_flush := needs_flush OR substr(answers[next.position], 1, 1) NOT IN ('', E'\\x02', E'\\x07');
        EXCEPTION WHEN lock_not_available THEN
            answers[next.position] := E'\\x7f';
            patience := '1ms';
        END;
    END LOOP;
    -- The limit would also apply to the lock that NOTIFY takes at the commit.
    SET LOCAL lock_timeout = 0;

    -- The leases of dead clients. Their rows are locked first, or a renewal could be in progress.
    -- A call deletes more rows than the requests since the last one can have added.
    IF sweeps THEN
        stale := ARRAY(SELECT name FROM "synod_locks"
            WHERE name IN (SELECT name FROM "synod_locks_leases" WHERE expires <= (SELECT "synod_locks_now"()))
            LIMIT 2048 FOR UPDATE SKIP LOCKED);
        DELETE FROM "synod_locks_leases" WHERE name = ANY (stale) AND expires <= "synod_locks_now"();
        DELETE FROM "synod_locks" AS head
        WHERE name = ANY (stale) AND (version = 0 OR value = "synod_locks_record"(0, ''))
            AND NOT EXISTS (SELECT FROM "synod_locks_leases" WHERE name = head.name);

        -- The row of a free lock has only its floor.
        DELETE FROM "synod_locks" WHERE name = ANY (ARRAY(SELECT name FROM "synod_locks"
            WHERE version = 0 AND substr(value, 1, 5) = (SELECT "synod_locks_record"(1, ''))
            LIMIT 2048 FOR UPDATE SKIP LOCKED));
    END IF;

    -- The flush of a grant includes the log of the sequence, which precedes the commit.
    IF NOT needs_flush THEN
        SET LOCAL synchronous_commit = off;
    ELSIF flushes AND current_setting('synchronous_commit') <> 'remote_apply' THEN
        SET LOCAL synchronous_commit = on;
    END IF;
    -- The rows are still locked, and a query would take longer.
    result := "synod_locks_list"(cardinality(requests), '');
    FOR number IN 1..cardinality(requests) LOOP
        result := result || "synod_locks_list"(length(answers[number]), answers[number]);
    END LOOP;
END $_$;

CREATE FUNCTION public.synod_locks_bytes(number bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    low CONSTANT bigint := x'0f0f0f0f0f0f0f0f'::bigint;
BEGIN
    RETURN decode(reverse(encode(int8send(((number & low) << 4) | ((number >> 4) & low)), 'hex')), 'hex');
END $$;

CREATE FUNCTION public.synod_locks_decide(lock_name bytea, request bytea, tells_token boolean) RETURNS bytea
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
DECLARE
    max_leases CONSTANT integer := 16384;
    max_waiter_ttl CONSTANT bigint := 10e9;
    max_handover_age CONSTANT bigint := 2e9;
    caller bytea := substr(request, 1, 32);
    encoded bytea := substr(request, 33);
    operation text := (ARRAY['acquire', 'renew', 'release', 'break', 'inspect'])[get_byte(encoded, 0)];
    wanted bytea := "synod_locks_mode"(encoded, 2);
    waiting text := (ARRAY['no', 'in queue', 'unordered'])[1 + get_byte(encoded, length(encoded) - 1)];
    -- The time-to-live, which follows the mode or the token, or how long a released lock lingers.
    ttl bigint := "synod_locks_number"(encoded,
        2 + CASE operation WHEN 'acquire' THEN length(wanted) WHEN 'renew' THEN 8 ELSE 0 END, 8);
    waiter_ttl bigint := least(ttl, max_waiter_ttl);
    -- A waiter keeps its time-to-live for a hand-over. Exactly `max_waiter_ttl` means "unknown".
    waiter_length bigint := ttl + (ttl = max_waiter_ttl)::integer;
    head record;
    now bigint;
    floor bigint := 0;
    live record;
    shown bytea;
    own "synod_locks_leases";
    other "synod_locks_leases";
    successor bytea;
    is_awaited boolean := false;
    outcome bytea := E'\\x03'; -- Ended
BEGIN
    -- 1. Lock the row. A backward scan usually meets its latest version first, and the planner
    -- would drop that order for an equality.
    SELECT ctid, version, value INTO head FROM "synod_locks"
    WHERE name BETWEEN lock_name AND lock_name ORDER BY name DESC LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        INSERT INTO "synod_locks" AS stored VALUES (lock_name, 0, '')
        ON CONFLICT (name) DO UPDATE SET version = stored.version RETURNING ctid, version, value INTO head;
    END IF;
    now := "synod_locks_now"();

    -- 2. Import a record, unless a client has needed that form lately.
    IF head.version > 0 THEN
        PERFORM FROM "synod_locks_leases"
        WHERE name = lock_name AND owner = '' AND expires - now BETWEEN 0 AND length;
        IF head.value <> '' AND (FOUND OR "synod_locks_decode"(lock_name, head.value) IS NULL) THEN
            RETURN '';
        END IF;
        DELETE FROM "synod_locks_leases" WHERE name = lock_name;
        INSERT INTO "synod_locks_leases" SELECT * FROM unnest("synod_locks_decode"(lock_name, head.value));
    ELSE
        floor := "synod_locks_number"(head.value, length(head.value) - 8, 8);
    END IF;

    -- 3. Remove the expired leases, and undo a backward step of the clock. The places of a free
    -- lock continue from the time, which normally exceeds those of its ended leases.
    SELECT count(*) FILTER (WHERE expires > now), min(place) AS first, max(place) AS last,
        bool_or(expires <= now OR expires > now + length) AS needs_expiry,
        bool_or(state = 'waiting') AS has_waiters,
        bool_or(state = 'holding' AND mode = E'\\x01' AND expires > now) AS is_exclusive,
        bool_or(state = 'removed' OR mode = E'\\x03') AS may_wake
    INTO live FROM "synod_locks_scan"(lock_name, floor);
    floor := coalesce(live.first, now);
    IF live.needs_expiry THEN
        DELETE FROM "synod_locks_leases" WHERE name = lock_name AND place >= floor AND expires <= now;
        UPDATE "synod_locks_leases" SET expires = now + length
        WHERE name = lock_name AND place >= floor AND expires > now + length;
    END IF;

    -- 4. Apply the operation. A new owner begins as the last waiter.
    SELECT * INTO own FROM "synod_locks_leases" WHERE owner = caller AND (name = lock_name) IS TRUE;
    IF operation = 'acquire' THEN
        IF own.state IS NULL AND live.count < max_leases THEN
            INSERT INTO "synod_locks_leases" VALUES (lock_name, caller, coalesce(live.last + 1, floor),
                "synod_locks_text"(encoded, 10 + length(wanted)), wanted, 'waiting', '',
                now, now + waiter_ttl, waiter_length);
        END IF;
        successor := CASE WHEN live.count = 0 THEN caller
            WHEN NOT live.is_exclusive THEN "synod_locks_next"(lock_name, floor) END;
    END IF;
    CASE
    WHEN operation = 'inspect' THEN
        SELECT E'\\x07' || "synod_locks_list"(count(*), -- Leases
            string_agg("synod_locks_encode"(lease, greatest(now - since, 0), expires - now), '' ORDER BY place))
        INTO outcome FROM "synod_locks_scan"(lock_name, floor) AS lease;
    WHEN successor = caller THEN
        UPDATE "synod_locks_leases"
        SET state = 'holding', detail = "synod_locks_bytes"(nextval($synod$"synod_locks_tokens"$synod$::regclass)),
            since = now, expires = now + ttl, length = ttl, is_woken = false
        WHERE owner = caller AND (name = lock_name) IS TRUE RETURNING E'\\x01' || detail INTO outcome; -- Granted
    WHEN operation = 'acquire' AND coalesce(own.state, 'waiting') = 'waiting' THEN
        IF own.expires - now < waiter_ttl * 3 / 4 THEN
            UPDATE "synod_locks_leases" SET expires = now + waiter_ttl, length = waiter_length
            WHERE owner = caller AND (name = lock_name) IS TRUE;
        ELSIF own.length <> waiter_length THEN
            UPDATE "synod_locks_leases" SET length = waiter_length
            WHERE owner = caller AND (name = lock_name) IS TRUE;
        ELSIF own.state IS NULL AND waiting <> 'in queue' THEN
            DELETE FROM "synod_locks_leases" WHERE owner = caller AND (name = lock_name) IS TRUE;
        END IF;
        is_awaited := waiting = 'unordered';
        -- The caller is told of the holder that ends first, or else of the first waiter. It watches
        -- the last waiter ahead of it, or else that holder.
        SELECT * INTO other FROM "synod_locks_scan"(lock_name, floor, '{holding, lingering}')
        ORDER BY expires, place LIMIT 1;
        WITH ahead AS NOT MATERIALIZED (
            SELECT * FROM "synod_locks_leases" WHERE name = lock_name AND state = 'waiting' AND place >= floor
                AND owner <> caller AND place < coalesce(own.place, 1::bigint << 62))
        SELECT E'\\x02' -- Blocked
            || coalesce(other.label, (SELECT label FROM ahead ORDER BY place LIMIT 1), int4send(0))
            || "synod_locks_bytes"(coalesce((SELECT expires FROM ahead ORDER BY place DESC LIMIT 1),
                other.expires, now + max_waiter_ttl) - now)
        INTO outcome;
    WHEN operation = 'break' AND own.state IS NOT NULL THEN
        UPDATE "synod_locks_leases"
        SET state = 'removed', detail = substr(encoded, 2), expires = now + length, is_woken = false
        WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation = 'release' AND own.state = 'holding' AND ttl > 0 THEN
        UPDATE "synod_locks_leases" SET state = 'lingering', detail = '', expires = now + ttl, length = ttl
        WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation = 'release' AND own.state IN ('holding', 'waiting') THEN
        DELETE FROM "synod_locks_leases" WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation <> 'release' AND own.state = 'removed' THEN
        outcome := E'\\x06' || own.detail; -- Broken
    WHEN own.state = 'holding' AND own.is_woken THEN
        outcome := E'\\x05'; -- Recalled
    WHEN own.state = 'holding' AND (operation = 'acquire' OR own.detail = substr(encoded, 2, 8)) THEN
        UPDATE "synod_locks_leases" SET expires = now + ttl, length = ttl
        WHERE owner = caller AND (name = lock_name) IS TRUE;
        outcome := E'\\x01' || own.detail; -- Granted
    ELSE
        outcome := E'\\x04'; -- NotHeld
    END CASE;

    -- 5. Hand the lock to a recent waiter, unless it asks for a read lease (mode 3). The client of
    -- an imported lease may be too old to parse a token.
    IF operation <> 'acquire' OR successor = caller THEN
        successor := CASE WHEN live.has_waiters THEN "synod_locks_next"(lock_name, floor) END;
    END IF;
    IF operation = 'release' AND successor IS NOT NULL THEN
        UPDATE "synod_locks_leases"
        SET state = 'holding', detail = "synod_locks_bytes"(nextval($synod$"synod_locks_tokens"$synod$::regclass)),
            since = now, expires = now + length, is_woken = false
        WHERE owner = successor AND (name = lock_name) IS TRUE
            AND now - since <= max_handover_age AND length <> max_waiter_ttl AND mode <> E'\\x03'
        RETURNING * INTO other;
        IF FOUND THEN
            PERFORM "synod_locks_notify"(successor,
                CASE WHEN tells_token AND NOT other.is_imported THEN "synod_locks_number"(other.detail, 1, 8) END);
            -- An exclusive holder (mode 1) admits no further waiter.
            successor := CASE WHEN other.mode <> E'\\x01' THEN "synod_locks_next"(lock_name, floor) END;
        END IF;
    END IF;

    -- 6. Wake the next holder, broken leases, and read leases (mode 3) that block a waiter.
    IF successor IS NOT NULL OR operation = 'break' OR live.may_wake THEN
        FOR other IN SELECT * FROM "synod_locks_scan"(lock_name, floor)
            WHERE NOT is_woken AND (owner = successor OR state = 'removed'
                OR state = 'holding' AND mode = E'\\x03' AND successor IS NULL
                    AND (is_awaited OR EXISTS (SELECT FROM "synod_locks_scan"(lock_name, floor, '{waiting}'))))
        LOOP
            UPDATE "synod_locks_leases" SET is_woken = true
            WHERE owner = other.owner AND (name = lock_name) IS TRUE;
            PERFORM "synod_locks_notify"(other.owner, NULL);
        END LOOP;
    END IF;

    -- 7. Show one lease to clients that only read the row; the scan begins with the holders. An
    -- expired lease follows it. Any other request removes that one, so it writes and meets the
    -- trigger. A free lock keeps its row until a sweep, because an insert passes all earlier versions.
    -- An exclusive holder is the only one, so an earlier step may have read it.
    IF (other.state = 'holding' AND other.mode = E'\\x01') IS NOT TRUE THEN
        SELECT * INTO other FROM "synod_locks_scan"(lock_name, floor) LIMIT 1;
    END IF;
    IF other.state IS NOT NULL THEN
        shown := "synod_locks_record"(2, "synod_locks_encode"(other));
    ELSE
        shown := "synod_locks_record"(1, '');
    END IF;
    -- Also if the value is the same: above READ COMMITTED, the trigger would export the leases
    -- of an earlier snapshot, unless this update makes its statement fail.
    UPDATE "synod_locks" SET version = 0, value = shown || "synod_locks_floor"(floor)
    WHERE ctid = head.ctid AND name = lock_name RETURNING version INTO STRICT head.version;
    RETURN outcome;
END $_$;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.synod_locks_leases (
    name bytea NOT NULL,
    owner bytea NOT NULL,
    place bigint,
    label bytea,
    mode bytea,
    state text COLLATE pg_catalog."C",
    detail bytea,
    since bigint,
    expires bigint,
    length bigint,
    is_woken boolean DEFAULT false,
    is_imported boolean DEFAULT false
)
WITH (fillfactor='50');

CREATE FUNCTION public.synod_locks_decode(lock_name bytea, record bytea) RETURNS public.synod_locks_leases[]
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    leases "synod_locks_leases"[] := '{}';
    rest bytea := substr(record, 6);
    label bytea;
    mode bytea;
    owner bytea;
    state text;
    detail bytea;
BEGIN
    WHILE rest <> '' LOOP
        owner := substr(rest, 1, 32);
        label := "synod_locks_text"(rest, 33);
        mode := "synod_locks_mode"(rest, 33 + length(label));
        rest := substr(rest, 33 + length(label || mode));
        state := (ARRAY['waiting', 'holding', 'lingering', 'removed'])["synod_locks_number"(rest, 1, 1)];
        detail := CASE state WHEN 'holding' THEN substr(rest, 2, 8)
            WHEN 'removed' THEN "synod_locks_text"(rest, 2) ELSE '' END;
        -- Three times, the version and `is_woken` follow.
        rest := substr(rest, 2 + length(detail));
        IF state IS NULL OR length(rest) < 33 THEN
            RETURN NULL;
        END IF;
        leases := leases || (lock_name, owner, cardinality(leases), label, mode, state, detail,
            "synod_locks_number"(rest, 1, 8), "synod_locks_number"(rest, 9, 8), "synod_locks_number"(rest, 17, 8),
            get_byte(rest, 32) = 1, true)::"synod_locks_leases";
        rest := substr(rest, 34);
    END LOOP;
    RETURN CASE WHEN substr(record, 1, 5) = "synod_locks_record"(cardinality(leases), '') THEN leases END;
END $$;

CREATE FUNCTION public.synod_locks_encode(lease public.synod_locks_leases) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$
    SELECT "synod_locks_encode"(lease, lease.since, lease.expires)
        || "synod_locks_bytes"(lease.length) || int8send(0) || boolsend(lease.is_woken)
$$;

CREATE FUNCTION public.synod_locks_encode(lease public.synod_locks_leases, first bigint, second bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    tag integer := array_position(ARRAY['waiting', 'holding', 'lingering', 'removed'], lease.state);
BEGIN
    RETURN lease.owner || lease.label || lease.mode || substr(int4send(tag), 4) || lease.detail
        || "synod_locks_bytes"(first) || "synod_locks_bytes"(second);
END $$;

CREATE FUNCTION public.synod_locks_export() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $_$
DECLARE
    grace CONSTANT bigint := 10e9;
BEGIN
    -- A write raises its version by one. Only `mark.sql` outruns the sequence.
    PERFORM setval($synod$"synod_locks_tokens"$synod$::regclass, NEW.version)
    WHERE nextval($synod$"synod_locks_tokens"$synod$::regclass) < NEW.version;
    PERFORM FROM "synod_locks" WHERE name = NEW.name AND version > 0 FOR UPDATE;
    IF FOUND OR "synod_locks_decode"(NEW.name, NEW.value) IS NULL THEN
        RETURN NEW;
    -- This writer asks the procedure again. If it exported, the late writes of such clients would
    -- keep a busy lock in the form of a record forever.
    ELSIF current_setting('synod.calls_procedure', true) = 'true' THEN
        RETURN NULL;
    END IF;

    INSERT INTO "synod_locks" VALUES (NEW.name, 0, '') ON CONFLICT (name) DO UPDATE SET version = 0 WHERE false;
    WITH leases AS (
        DELETE FROM "synod_locks_leases" AS lease WHERE name = NEW.name
        RETURNING owner, place, "synod_locks_encode"(lease) AS bytes)
    UPDATE "synod_locks" SET version = nextval($synod$"synod_locks_tokens"$synod$::regclass), value = (
        SELECT "synod_locks_record"(count(*), string_agg(bytes, '' ORDER BY place)) FROM leases WHERE owner <> '')
    WHERE name = NEW.name AND version = 0;
    -- Without this time, faster clients would import the record before the writer has read it.
    INSERT INTO "synod_locks_leases" (name, owner, expires, length)
    VALUES (NEW.name, '', "synod_locks_now"() + grace, grace);
    RETURN NULL;
END $_$;

CREATE FUNCTION public.synod_locks_floor(floor bigint) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$ SELECT decode(repeat('00', 36) || '0103' || repeat('00', 24), 'hex') || "synod_locks_bytes"(floor) || E'\\x00' $$;

CREATE FUNCTION public.synod_locks_list(count bigint, items bytea) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$ SELECT substr("synod_locks_bytes"(count), 1, 4) || coalesce(items, '') $$;

CREATE FUNCTION public.synod_locks_mode(bytes bytea, start integer) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$ SELECT substr(bytes, start, CASE substr(bytes, start, 1) WHEN E'\\x04' THEN 5 ELSE 1 END) $$;

CREATE FUNCTION public.synod_locks_next(lock_name bytea, floor bigint) RETURNS bytea
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    RETURN owner FROM (
        SELECT owner, mode FROM "synod_locks_leases"
        WHERE name = lock_name AND place >= floor AND state = 'waiting' ORDER BY place LIMIT 1
    ) AS waiter WHERE (
        SELECT count(*) = 0 OR every(mode IN (E'\\x02', E'\\x03') AND waiter.mode IN (E'\\x02', E'\\x03'))
            OR count(*) < least(min("synod_locks_number"(mode, 2, 4)), "synod_locks_number"(waiter.mode, 2, 4))
        FROM "synod_locks_scan"(lock_name, floor, '{holding, lingering}'));
END $$;

CREATE FUNCTION public.synod_locks_notify(owner bytea, token bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    client text := encode(int8send("synod_locks_number"(owner, 9, 8))
        || int8send("synod_locks_number"(owner, 1, 8)), 'hex');
BEGIN
    PERFORM pg_notify('synod_lock_' || client,
        concat(client, '-', "synod_locks_number"(owner, 17, 8), '-', "synod_locks_number"(owner, 25, 8), ' ' || token))
    -- A full queue would fail the commit. The waiter polls instead.
    WHERE pg_notification_queue_usage() < 0.6;
END $$;

CREATE FUNCTION public.synod_locks_now() RETURNS bigint
    LANGUAGE sql
    AS $$ SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint * 1000 $$;

CREATE FUNCTION public.synod_locks_number(bytes bytea, start integer, size integer) RETURNS bigint
    LANGUAGE plpgsql STABLE
    AS $$
DECLARE
    reversed bigint := ('x' || encode(substr(bytes, start, size), 'hex'))::bit(64)::bigint;
BEGIN
    RETURN ('x' || encode("synod_locks_bytes"(reversed), 'hex'))::bit(64)::bigint;
END $$;

CREATE FUNCTION public.synod_locks_record(count bigint, leases bytea) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$ SELECT E'\\x01' || "synod_locks_list"(count, leases) $$;

CREATE FUNCTION public.synod_locks_scan(lock_name bytea, floor bigint, states text[] DEFAULT '{holding,lingering,removed,waiting}'::text[]) RETURNS SETOF public.synod_locks_leases
    LANGUAGE sql STABLE
    AS $$
    SELECT lease.* FROM unnest(states) AS wanted, LATERAL (SELECT * FROM "synod_locks_leases"
        WHERE name = lock_name AND state = wanted AND place >= floor ORDER BY place) AS lease
$$;

CREATE FUNCTION public.synod_locks_text(bytes bytea, start integer) RETURNS bytea
    LANGUAGE sql STABLE
    AS $$ SELECT substr(bytes, start, 4 + "synod_locks_number"(bytes, start, 2)::integer) $$;

CREATE PROCEDURE public.synod_outbox_call(INOUT result bytea, IN statement text, IN p text[])
    LANGUAGE plpgsql
    AS $$
BEGIN
    COMMIT;
    SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
    EXECUTE statement INTO result USING p[1], p[2], p[3], p[4], p[5], p[6], p[7], p[8], p[9], p[10], p[11];
END $$;

CREATE FUNCTION public.synod_outbox_claimed(_topic text, _subscription text, _token bigint, _expiry timestamp with time zone, _last_claimed bigint, _full_messages bigint, _full_bytes bigint) RETURNS TABLE(key text, number bigint, id uuid, attempt bigint, headers text, payload bytea)
    LANGUAGE plpgsql STABLE
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
BEGIN
    RETURN QUERY SELECT k.key, m.number, m.id, k.failures + 1, m.headers, m.payload
    FROM "synod_outbox_keys" AS k LEFT JOIN LATERAL (
        SELECT q.*, sum(octet_length(q.payload)) OVER (ORDER BY q.number ROWS UNBOUNDED PRECEDING) - octet_length(q.payload) AS bytes_before
        FROM "synod_outbox_queue" AS q WHERE (q.topic, q.subscription, q.key) = (_topic, _subscription, k.key) AND q.number BETWEEN k.head AND _last_claimed
        ORDER BY q.number LIMIT CASE k.failures + k.singles WHEN 0 THEN _full_messages ELSE 1 END
    ) AS m ON m.bytes_before < _full_bytes
    -- The range and the order leave the planner only the index of the schedule.
    WHERE (k.topic, k.subscription, k.token) = (_topic, _subscription, _token) AND due_at IS NOT NULL
        AND coalesce(claimed_at, due_at, 'infinity') BETWEEN _expiry AND _expiry ORDER BY coalesce(claimed_at, due_at, 'infinity');
END $$;

CREATE TABLE public.synod_outbox_topics (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriptions text[] NOT NULL,
    last_number bigint DEFAULT 0 NOT NULL,
    changed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    floors timestamp with time zone[],
    min_position bigint DEFAULT 0 NOT NULL,
    next_position bigint DEFAULT 0 NOT NULL,
    writers text[],
    search_at timestamp with time zone DEFAULT '-infinity'::timestamp with time zone NOT NULL,
    sequence_file oid
);

CREATE FUNCTION public.synod_outbox_distribute(locked public.synod_outbox_topics) RETURNS boolean
    LANGUAGE plpgsql
    AS $_$
DECLARE
    _lowest bigint;
    _seen bigint;
    _writers text[];
BEGIN
    -- An operator can put a message below the floor, for example by lowering the sequence. The
    -- search for those takes at most a hundredth of the time, however long the history is.
    -- A restart of the sequence changes its file, and voids the floor at once.
    IF locked.search_at <= locked.changed_at OR locked.sequence_file IS DISTINCT FROM pg_relation_filenode(pg_get_serial_sequence($synod$"synod_outbox"$synod$::text, 'position')) THEN
        _lowest := CASE WHEN locked.sequence_file = pg_relation_filenode(pg_get_serial_sequence($synod$"synod_outbox"$synod$::text, 'position')) THEN (SELECT min(position) FROM "synod_outbox" WHERE topic = locked.topic) ELSE 0 END;
        UPDATE "synod_outbox_topics" SET min_position = least(min_position, _lowest), next_position = least(next_position, _lowest),
            sequence_file = pg_relation_filenode(pg_get_serial_sequence($synod$"synod_outbox"$synod$::text, 'position')), search_at = changed_at + greatest('30s', 100 * (clock_timestamp() - changed_at))
        WHERE (topic, last_number) = (locked.topic, locked.last_number) RETURNING * INTO locked;
    END IF;
    WITH batch AS (
        SELECT ctid AS place, sum(octet_length(payload)) OVER (ORDER BY position ROWS UNBOUNDED PRECEDING) - octet_length(payload) AS bytes_before
        FROM "synod_outbox" WHERE topic = locked.topic AND position >= locked.min_position ORDER BY position LIMIT 1000
    ), moved AS (
        DELETE FROM "synod_outbox" WHERE ctid = ANY (ARRAY(SELECT place FROM batch WHERE bytes_before < 4194304)) RETURNING *
    ), numbered AS (
        SELECT locked.last_number + row_number() OVER (ORDER BY position) AS number, * FROM moved
    ), queued AS (
        INSERT INTO "synod_outbox_queue"
        SELECT number, added_at, id, topic, subscription, key, headers, payload FROM numbered, unnest(locked.subscriptions) AS subscription
    ), scheduled AS (
        INSERT INTO "synod_outbox_keys" (topic, subscription, key, head, due_at)
        SELECT locked.topic, name, added.key, first, locked.changed_at
        FROM (SELECT key, min(number) AS first FROM numbered GROUP BY key ORDER BY first) AS added, unnest(locked.subscriptions, locked.floors) AS s (name, floor)
        WHERE (SELECT key FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (locked.topic, name, added.key) AND coalesce(claimed_at, due_at, 'infinity') >= floor LIMIT 1) IS NULL
    )
    UPDATE "synod_outbox_topics" SET last_number = last_number + (SELECT count(*) FROM moved) WHERE (topic, last_number) = (locked.topic, locked.last_number)
    RETURNING last_number, (SELECT max(position) FROM moved) INTO locked.last_number, _seen;

    -- A transaction can commit below a position that a relay has seen, but only if it had locked
    -- the table by then. Such a position becomes the floor after all those writers have ended, by a
    -- snapshot that is later than their end. A prepared transaction keeps its name, unless the
    -- server has recovered it: then it may be any of them.
    IF _seen > locked.next_position + 500 AND current_setting('transaction_isolation') = 'read committed' THEN
        _writers := ARRAY(SELECT CASE WHEN virtualtransaction LIKE '-%' THEN 'recovered' ELSE virtualtransaction END FROM pg_locks
            WHERE relation = $synod$"synod_outbox"$synod$::regclass AND mode = 'RowExclusiveLock' AND pid IS DISTINCT FROM pg_backend_pid());
        UPDATE "synod_outbox_topics" SET next_position = _seen, writers = _writers,
            min_position = least(next_position, (SELECT min(position) FROM "synod_outbox" WHERE topic = locked.topic AND position >= locked.min_position))
        WHERE (topic, last_number) = (locked.topic, locked.last_number) AND NOT _writers && array_append(writers, 'recovered');
    END IF;
    RETURN (SELECT min(position) FROM "synod_outbox" WHERE topic = locked.topic AND position >= locked.min_position) IS NOT NULL;
END $_$;

CREATE FUNCTION public.synod_outbox_exchange(_topic text, _subscription text, _token bigint, _max_keys bigint, _ttl interval, _keys text[], _tokens bigint[], _sent_through bigint[], _verdicts text[], _delays interval[], _reasons bytea[], OUT has_more boolean, OUT claimed bigint, OUT expiry timestamp with time zone, OUT last_claimed bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $_$
DECLARE
    known "synod_outbox_topics";
    _now timestamptz;
    _floor timestamptz;
    due tid[];
BEGIN
    SELECT * INTO known FROM "synod_outbox_topics" WHERE topic = _topic ORDER BY last_number DESC LIMIT 1;
    _now := clock_timestamp();
    _floor := known.floors[array_position(known.subscriptions, _subscription)];
    -- An idle relay writes only to schedule the next search below the floor.
    IF _floor IS NOT NULL AND known.changed_at <= _now AND cardinality(_keys) = 0 AND (known.min_position = 0 OR known.search_at > _now AND known.sequence_file = pg_relation_filenode(pg_get_serial_sequence($synod$"synod_outbox"$synod$::text, 'position')))
        AND (SELECT min(position) FROM "synod_outbox" WHERE topic = _topic AND position >= known.min_position) IS NULL
        AND (
            SELECT key FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription)
                AND coalesce(claimed_at, due_at, 'infinity') BETWEEN _floor AND _now AND due_at <= _now ORDER BY coalesce(claimed_at, due_at, 'infinity') LIMIT 1
        ) IS NULL
        AND NOT pg_is_in_recovery()
    THEN
        SELECT false, 0, _now, 0 INTO has_more, claimed, expiry, last_claimed;
        RETURN;
    ELSIF _floor IS NULL THEN
        PERFORM "synod_outbox_subscribe"(_topic, _subscription);
    END IF;
    known := "synod_outbox_lock"(_topic, _subscription);
    _floor := known.floors[array_position(known.subscriptions, _subscription)];

    PERFORM "synod_outbox_settle"(_topic, _subscription, key, token, sent_through, verdict, delay,
        CASE getdatabaseencoding() WHEN 'UTF8' THEN convert_from(reason, 'UTF8') ELSE encode(reason, 'escape') END)
    FROM unnest(_keys, _tokens, _sent_through, _verdicts, _delays, _reasons) AS s (key, token, sent_through, verdict, delay, reason);
    has_more := "synod_outbox_distribute"(known);

    _now := greatest(clock_timestamp(), known.changed_at);
    due := ARRAY(
        SELECT ctid FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription) AND coalesce(claimed_at, due_at, 'infinity') >= _floor AND due_at <= _now
            AND expiries > 0 AND expiries + (token IS NOT NULL)::integer >= 2 ORDER BY key COLLATE "POSIX" LIMIT 1
    );
    has_more := has_more OR due <> '{}';
    IF due = '{}' THEN
        due := ARRAY(
            SELECT ctid FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription)
                AND coalesce(claimed_at, due_at, 'infinity') BETWEEN _floor AND _now AND due_at <= _now ORDER BY coalesce(claimed_at, due_at, 'infinity') LIMIT _max_keys
        );
    END IF;
    UPDATE "synod_outbox_keys" SET claimed_at = _now, due_at = _now + _ttl, token = _token,
        expiries = expiries + (token IS NOT NULL)::integer, singles = CASE WHEN token IS NULL THEN singles ELSE 100 END,
        claimed_by = concat_ws(' ', current_setting('application_name'), host(inet_client_addr()))
    WHERE ctid = ANY (due) AND _max_keys > 0;
    GET DIAGNOSTICS claimed = ROW_COUNT;
    SELECT _now, max(last_number) INTO expiry, last_claimed FROM "synod_outbox_topics" WHERE topic = _topic;
END $_$;

CREATE FUNCTION public.synod_outbox_lock(_topic text, _subscription text) RETURNS public.synod_outbox_topics
    LANGUAGE plpgsql
    SET lock_timeout TO '4s'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    locked "synod_outbox_topics";
    step interval;
    _now timestamptz;
BEGIN
    SELECT * INTO locked FROM "synod_outbox_topics" WHERE topic = _topic AND _subscription = ANY (subscriptions) ORDER BY last_number DESC LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        RAISE 'the topic % has no subscription %', quote_literal(_topic), quote_literal(_subscription) USING ERRCODE = 'SY011';
    END IF;
    _now := clock_timestamp();
    -- After a backward step of the clock, all keys would wait for the length of the step.
    step := locked.changed_at - _now;
    IF step > '1s' THEN
        UPDATE "synod_outbox_keys" SET due_at = due_at - step, claimed_at = claimed_at - step WHERE topic = _topic AND due_at IS NOT NULL;
        locked.floors := NULL;
    END IF;
    UPDATE "synod_outbox_topics" SET changed_at = _now, search_at = search_at - greatest(step, '0'),
        -- Numbers follow the clock in microseconds, so that they still grow after a restore.
        last_number = greatest(last_number, (extract(epoch FROM _now) * 1000000)::bigint),
        -- The caller must not write a time below these.
        floors = ARRAY(SELECT least(_now, (
            SELECT coalesce(claimed_at, due_at, 'infinity') FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, name) AND due_at IS NOT NULL
                AND coalesce(claimed_at, due_at, 'infinity') BETWEEN coalesce(floor, '-infinity') AND _now ORDER BY 1 LIMIT 1
        )) FROM unnest(locked.subscriptions, locked.floors) AS s (name, floor))
    WHERE (topic, last_number) = (_topic, locked.last_number) RETURNING * INTO locked;
    -- This commit also flushes those of the messages, so a relay never sends a message that a crash can undo.
    IF current_setting('synchronous_commit') <> 'remote_apply' THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
    RETURN locked;
END $$;

CREATE FUNCTION public.synod_outbox_notify() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
BEGIN
    IF coalesce(current_setting('synod.skip_notify', true), '') = '' AND current_query() = 'COMMIT' THEN
        NULL; -- The usual case skips the tests below, which would double the cost of the trigger.
    -- PostgreSQL refuses to prepare a transaction that has notified. An XA branch notifies the
    -- listed topics after its commit. In other transactions, a setting keeps the answer for all rows.
    ELSIF current_setting('synod.branch', true) = 'on' THEN
        PERFORM set_config('synod.wake_topics', (array_remove(listed, topic) || topic)::text, false)
        FROM left(NEW.topic, 100) AS topic, CAST(nullif(current_setting('synod.wake_topics', true), '') AS text[]) AS listed;
        RETURN NULL;
    ELSIF coalesce(
        nullif(current_setting('synod.skip_notify', true), ''),
        set_config('synod.skip_notify', (current_query() ~* 'prepare.*transaction' IS TRUE)::text, true)
    )::boolean THEN
        RETURN NULL;
    END IF;
    IF pg_try_advisory_xact_lock(hashtextextended(NEW.topic, TG_RELID::bigint)) THEN
        -- A full queue would fail the commit. From 0.5 on, the server's warnings name the stalled listener.
        PERFORM pg_notify('synod_outbox', left(NEW.topic, 100)) WHERE pg_notification_queue_usage() < 0.6;
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.synod_outbox_order() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET enable_seqscan TO 'off'
    SET search_path TO 'public', 'pg_temp'
    AS $_$
BEGIN
    IF TG_RELID IS DISTINCT FROM to_regclass($synod$"synod_outbox"$synod$::text) THEN -- Its schema was renamed.
        EXECUTE format('UPDATE %s SET position = DEFAULT WHERE (topic, position) = ($1, $2)', TG_RELID::regclass)
        USING NEW.topic, NEW.position;
        RETURN NULL;
    END IF;
    -- At SERIALIZABLE, a search of the index or the table would abort other producers.
    UPDATE "synod_outbox" SET position = DEFAULT WHERE ctid = NEW.ctid;
    IF NOT FOUND THEN -- The transaction has changed its message.
        UPDATE "synod_outbox" SET position = DEFAULT WHERE (topic, position) = (NEW.topic, NEW.position);
    END IF;
    RETURN NULL;
END $_$;

CREATE FUNCTION public.synod_outbox_require(needed text) RETURNS boolean
    LANGUAGE plpgsql IMMUTABLE
    AS $$
BEGIN
    IF needed <> 'outbox 1' THEN
        RAISE 'the tables have the format "outbox 1", and this program needs "%": use the release that has created them, or choose another name', needed
            USING ERRCODE = 'SY010';
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION public.synod_outbox_resolve(_topic text, _subscription text, _number bigint, _resolution text) RETURNS boolean
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    locked "synod_outbox_topics";
    dead "synod_outbox_dead";
BEGIN
    IF (_resolution IN ('retry', 'discard')) IS NOT true THEN
        RAISE 'the resolution % must be ''retry'' or ''discard''', quote_nullable(_resolution) USING ERRCODE = 'invalid_parameter_value';
    END IF;
    locked := "synod_outbox_lock"(_topic, _subscription);
    DELETE FROM "synod_outbox_dead" WHERE (topic, subscription, number) = (_topic, _subscription, _number) RETURNING * INTO dead;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF _resolution = 'retry' THEN
        -- A claim may cover the earlier number of a key that has continued, and its settlement would delete the message unsent.
        IF NOT dead.stops_key THEN
            UPDATE "synod_outbox_topics" SET last_number = last_number + 1 WHERE (topic, last_number) = (_topic, locked.last_number) RETURNING last_number INTO dead.number;
        END IF;
        INSERT INTO "synod_outbox_queue" VALUES (dead.number, dead.added_at, dead.id, _topic, _subscription, dead.key, dead.headers, dead.payload);
    END IF;
    DELETE FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (_topic, _subscription, dead.key) AND dead.stops_key;
    INSERT INTO "synod_outbox_keys" (topic, subscription, key, due_at)
    SELECT topic, subscription, key, locked.changed_at FROM "synod_outbox_queue" WHERE (topic, subscription, key) = (_topic, _subscription, dead.key)
        AND NOT EXISTS (SELECT FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (_topic, _subscription, dead.key)) LIMIT 1;
    RAISE LOG 'outbox: % has resolved the dead letter % of the subscription % of the topic % by %',
        session_user, dead.id, to_json(_subscription), to_json(_topic), _resolution;
    PERFORM pg_notify('synod_outbox', _topic) WHERE pg_notification_queue_usage() < 0.6;
    RETURN true;
END $$;

CREATE FUNCTION public.synod_outbox_settle(_topic text, _subscription text, _key text, _token bigint, _sent_through bigint, _verdict text, _delay interval, _reason text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    claim "synod_outbox_keys";
BEGIN
    DELETE FROM "synod_outbox_keys" WHERE ctid = (
        SELECT ctid FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (_topic, _subscription, _key) ORDER BY coalesce(claimed_at, due_at, 'infinity') DESC LIMIT 1
    ) AND token = _token RETURNING * INTO claim;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    DELETE FROM "synod_outbox_queue"
    WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND number >= claim.head AND number <= _sent_through;
    claim.failures := CASE WHEN _sent_through IS NULL THEN claim.failures ELSE 0 END + (_verdict IS NOT NULL)::integer;
    IF _verdict IN ('stop', 'continue') THEN
        WITH failed AS (
            DELETE FROM "synod_outbox_queue" WHERE ctid = (
                SELECT ctid FROM "synod_outbox_queue"
                WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND number >= claim.head ORDER BY number LIMIT 1
            ) RETURNING *
        )
        INSERT INTO "synod_outbox_dead" SELECT *, clock_timestamp(), claim.failures, _reason, _verdict = 'stop' FROM failed;
        claim.due_at := CASE WHEN _verdict = 'stop' AND FOUND THEN NULL ELSE claim.due_at END;
        claim.singles := 0;
        claim.failures := 0;
    END IF;
    SELECT number INTO claim.head FROM "synod_outbox_queue"
    WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND number >= greatest(claim.head, _sent_through + 1) ORDER BY number LIMIT 1;
    IF FOUND OR claim.due_at IS NULL THEN
        INSERT INTO "synod_outbox_keys" (topic, subscription, key, head, due_at, failures, reason, expiries, singles)
        VALUES (_topic, _subscription, _key, coalesce(claim.head, 0),
            -- The clock may have stepped below the floor since the claim.
            CASE WHEN claim.due_at IS NOT NULL THEN greatest(clock_timestamp(), claim.claimed_at) + _delay END,
            claim.failures, CASE WHEN claim.failures > 0 THEN coalesce(_reason, claim.reason) END,
            CASE WHEN _sent_through IS NULL AND _verdict IS NULL THEN claim.expiries ELSE 0 END,
            greatest(claim.singles - (_sent_through IS NOT NULL)::integer, 0));
    END IF;
END $$;

CREATE FUNCTION public.synod_outbox_subscribe(_topic text, _subscription text) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '4s'
    AS $$
BEGIN
    -- The row of the empty name lets one caller at a time create a topic, and refuses an old snapshot.
    INSERT INTO "synod_outbox_topics" (topic, subscriptions) VALUES ('', '{}') ON CONFLICT (topic, last_number) DO UPDATE SET changed_at = now();
    INSERT INTO "synod_outbox_topics" (topic, subscriptions) SELECT _topic, '{}' WHERE NOT EXISTS (SELECT FROM "synod_outbox_topics" WHERE topic = _topic);
    UPDATE "synod_outbox_topics" SET subscriptions = subscriptions || _subscription WHERE topic = _topic AND _subscription <> ALL (subscriptions);
    IF cardinality(("synod_outbox_lock"(_topic, _subscription)).subscriptions) > 64 THEN
        RAISE 'a topic has at most 64 subscriptions' USING ERRCODE = 'SY012';
    END IF;
END $$;

CREATE FUNCTION public.synod_outbox_uninstall() RETURNS void
    LANGUAGE sql
    AS $$
    DROP VIEW IF EXISTS "synod_outbox_status", "synod_outbox_failures";
    DROP ROUTINE IF EXISTS "synod_outbox_add", "synod_outbox_call", "synod_outbox_lock", "synod_outbox_subscribe", "synod_outbox_unsubscribe", "synod_outbox_settle",
        "synod_outbox_distribute", "synod_outbox_exchange", "synod_outbox_claimed", "synod_outbox_resolve", "synod_outbox_downgrade", "synod_outbox_require", "synod_outbox_uninstall";
    DROP TABLE IF EXISTS "synod_outbox", "synod_outbox_topics", "synod_outbox_queue", "synod_outbox_keys", "synod_outbox_dead";
    DROP FUNCTION IF EXISTS "synod_outbox_notify", "synod_outbox_order";
    DROP DOMAIN IF EXISTS "synod_outbox_key_text";
$$;

CREATE FUNCTION public.synod_outbox_unsubscribe(_topic text, _subscription text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM "synod_outbox_lock"(_topic, _subscription);
    UPDATE "synod_outbox_topics" SET subscriptions = array_remove(subscriptions, _subscription), floors = NULL WHERE topic = _topic;
    DELETE FROM "synod_outbox_queue" WHERE (topic, subscription) = (_topic, _subscription);
    DELETE FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription);
    DELETE FROM "synod_outbox_dead" WHERE (topic, subscription) = (_topic, _subscription);
    RAISE LOG 'outbox: % has deleted the subscription % of the topic %', session_user, to_json(_subscription), to_json(_topic);
END $$;

CREATE FUNCTION public.synod_sagas_decode(bytes bytea, OUT id text, OUT name text, OUT step text, OUT phase text, OUT attempts bigint, OUT last_error text, OUT abort_reason text, OUT has_open_call boolean) RETURNS record
    LANGUAGE plpgsql STABLE
    SET search_path TO 'public'
    AS $$
DECLARE
    pos integer;
    steps text[];
    candidate text;
    stage integer;
BEGIN
    ASSERT get_byte(bytes, 0) = 1, 'unknown format';
    -- The plan: its name, and groups of names with roles.
    name := "synod_sagas_text"(bytes, 1);
    pos := 9 + "synod_sagas_number"(bytes, 1);
    FOR each_group IN 1.."synod_sagas_number"(bytes, pos - 4) LOOP
        pos := pos + 4;
        FOR each_step IN 1.."synod_sagas_number"(bytes, pos - 4) LOOP
            steps := steps || "synod_sagas_text"(bytes, pos);
            pos := pos + 5 + "synod_sagas_number"(bytes, pos);
        END LOOP;
    END LOOP;
    -- The id and the input.
    id := "synod_sagas_text"(bytes, pos);
    pos := pos + 4 + "synod_sagas_number"(bytes, pos);
    pos := pos + 4 + "synod_sagas_number"(bytes, pos);
    -- For each step: its stage, result, attempts, the state of its call, and its last failure.
    FOREACH candidate IN ARRAY steps LOOP
        stage := get_byte(bytes, pos);
        pos := pos + CASE get_byte(bytes, pos + 1) WHEN 1 THEN 6 + "synod_sagas_number"(bytes, pos + 2) ELSE 2 END;
        has_open_call := has_open_call OR get_byte(bytes, pos + 4) = 1;
        -- Only due steps have attempts. Of a group, the view shows a step that has failed.
        IF get_byte(bytes, pos + 5) = 1 OR step IS NULL AND "synod_sagas_number"(bytes, pos) > 0 THEN
            step := candidate;
            phase := CASE stage WHEN 2 THEN 'confirmation' ELSE 'action' END;
            attempts := "synod_sagas_number"(bytes, pos);
            last_error := CASE get_byte(bytes, pos + 5) WHEN 1 THEN "synod_sagas_text"(bytes, pos + 6) END;
        END IF;
        pos := pos + CASE get_byte(bytes, pos + 5) WHEN 1 THEN 10 + "synod_sagas_number"(bytes, pos + 6) ELSE 6 END;
    END LOOP;
    IF get_byte(bytes, pos) = 1 THEN
        abort_reason := "synod_sagas_text"(bytes, pos + 1);
        phase := 'compensation';
    END IF;
EXCEPTION WHEN assert_failure OR OTHERS THEN
    last_error := 'the row is unreadable: ' || SQLERRM;
END $$;

CREATE FUNCTION public.synod_sagas_number(bytes bytea, pos integer) RETURNS integer
    LANGUAGE sql IMMUTABLE
    AS $$ SELECT get_byte(bytes, pos) + 256 * (get_byte(bytes, pos + 1) + 256 * (get_byte(bytes, pos + 2) + 256 * get_byte(bytes, pos + 3))) $$;

CREATE FUNCTION public.synod_sagas_on_due() RETURNS trigger
    LANGUAGE plpgsql
    AS $_$
BEGIN
    -- A transaction that has notified cannot be prepared, so only a certain commit notifies.
    -- The commit of a single statement with parameters has no query.
    IF coalesce(current_query(), 'commit') ~* '^(commit|end);?$' THEN
        -- A full queue would fail the commit.
        PERFORM pg_notify('synod_sagas', '') WHERE pg_try_advisory_xact_lock(hashtextextended('synod_sagas', TG_RELID::bigint))
            AND pg_notification_queue_usage() < 0.6;
    END IF;
    RETURN NULL;
END $_$;

CREATE FUNCTION public.synod_sagas_text(bytes bytea, pos integer) RETURNS text
    LANGUAGE sql STABLE
    AS $$ SELECT convert_from(substr(bytes, pos + 5, "synod_sagas_number"(bytes, pos)), 'UTF8') $$;

CREATE FUNCTION public.synod_xa_log() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path TO 'public', 'pg_temp'
    AS $$-- Repeats a conditional write in the other table, in the same transaction. Managers on either table
-- therefore share one log. A write that does not fit the other copy fails, so two copies that have
-- come apart never both decide.
--
-- The table of locks has a copy of a log for as long as it has the log's identity.
BEGIN
    IF TG_ARGV[0] = 'locks' THEN
        INSERT INTO "synod_xa_log" AS copy SELECT NEW.* ON CONFLICT (name)
        DO UPDATE SET version = NEW.version, value = NEW.value WHERE copy.version = NEW.version - 1;
    ELSIF EXISTS (SELECT FROM synod_locks WHERE name = substring(encode(NEW.name, 'escape') FROM '^xa/[^/]*')::bytea AND value <> '') THEN
        INSERT INTO synod_locks AS copy SELECT NEW.* ON CONFLICT (name)
        DO UPDATE SET version = NEW.version, value = NEW.value WHERE copy.version = NEW.version - 1;
    ELSE
        RETURN NULL;
    END IF;
    IF FOUND THEN RETURN NULL; END IF;
    RAISE 'the log % differs between two tables: open it with XaLogTable, and delete its rows from the table of locks', encode(NEW.name, 'escape');
END
$$;

CREATE UNLOGGED TABLE public.synod_cache_changes (
    name text NOT NULL,
    slot bigint NOT NULL,
    key bytea NOT NULL
);

CREATE UNLOGGED TABLE public.synod_cache_logs (
    name text NOT NULL,
    id text DEFAULT "right"(replace((gen_random_uuid())::text, '-'::text, ''::text), 16) NOT NULL,
    number bigint NOT NULL
);

CREATE TABLE public.synod_fences (
    name bytea NOT NULL,
    any_token bigint NOT NULL,
    exclusive_token bigint NOT NULL
)
WITH (fillfactor='50');

CREATE TABLE public.synod_inbox (
    consumer text NOT NULL COLLATE pg_catalog."C",
    id text NOT NULL COLLATE pg_catalog."C",
    received_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);

CREATE TABLE public.synod_locks (
    name bytea NOT NULL,
    version bigint NOT NULL,
    value bytea NOT NULL,
    CONSTRAINT synod_locks_version_check CHECK ((version >= 0))
)
WITH (fillfactor='50');

COMMENT ON TABLE public.synod_locks IS 'synod: serves the search_path (app)';

CREATE SEQUENCE public.synod_locks_tokens
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;

CREATE TABLE public.synod_outbox (
    "position" bigint NOT NULL,
    added_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    topic text DEFAULT 'default'::text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    headers text DEFAULT ''::text NOT NULL,
    payload bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000');

CREATE TABLE public.synod_outbox_dead (
    number bigint NOT NULL,
    added_at timestamp with time zone NOT NULL,
    id uuid NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    subscription text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    headers text NOT NULL,
    payload bytea NOT NULL,
    failed_at timestamp with time zone NOT NULL,
    failures bigint NOT NULL,
    reason text NOT NULL,
    stops_key boolean NOT NULL
);

CREATE TABLE public.synod_outbox_keys (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscription text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    due_at timestamp with time zone,
    token bigint,
    claimed_by text,
    failures bigint DEFAULT 0 NOT NULL,
    reason text,
    claimed_at timestamp with time zone,
    head bigint DEFAULT 0 NOT NULL,
    expiries bigint DEFAULT 0 NOT NULL,
    singles bigint DEFAULT 0 NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000');

ALTER TABLE ONLY public.synod_outbox_keys REPLICA IDENTITY FULL;

CREATE VIEW public.synod_outbox_failures AS
 SELECT synod_outbox_dead.topic,
    synod_outbox_dead.subscription,
    synod_outbox_dead.key,
    true AS is_dead_letter,
    synod_outbox_dead.number,
    synod_outbox_dead.id,
    synod_outbox_dead.failures AS attempts,
    synod_outbox_dead.reason,
    synod_outbox_dead.failed_at,
    synod_outbox_dead.stops_key
   FROM public.synod_outbox_dead
UNION ALL
 SELECT synod_outbox_keys.topic,
    synod_outbox_keys.subscription,
    synod_outbox_keys.key,
    false AS is_dead_letter,
    NULL::bigint AS number,
    NULL::uuid AS id,
    (synod_outbox_keys.failures + synod_outbox_keys.expiries) AS attempts,
    COALESCE(synod_outbox_keys.reason, 'a claim has expired'::text) AS reason,
    NULL::timestamp with time zone AS failed_at,
    true AS stops_key
   FROM public.synod_outbox_keys
  WHERE ((synod_outbox_keys.failures + synod_outbox_keys.expiries) > 0);

ALTER TABLE public.synod_outbox ALTER COLUMN "position" ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.synod_outbox_position_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);

CREATE TABLE public.synod_outbox_queue (
    number bigint NOT NULL,
    added_at timestamp with time zone NOT NULL,
    id uuid NOT NULL,
    topic text NOT NULL COLLATE pg_catalog."C",
    subscription text NOT NULL COLLATE pg_catalog."C",
    key text NOT NULL COLLATE pg_catalog."C",
    headers text NOT NULL,
    payload bytea NOT NULL
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000');

CREATE VIEW public.synod_outbox_status AS
 SELECT s.topic,
    s.subscription,
    messages.backlog,
    (clock_timestamp() - messages.oldest) AS oldest_age,
    keys.claimed_keys,
    keys.failing_keys,
    worst.worst_key,
    worst.worst_reason,
    keys.stopped_keys,
    dead.dead_letters
   FROM ((((( SELECT topic,
            (unnest(COALESCE(known.subscriptions, '{default}'::text[])) COLLATE "C") AS subscription
           FROM (( SELECT synod_outbox_topics.topic,
                    synod_outbox_topics.subscriptions
                   FROM public.synod_outbox_topics
                  WHERE (synod_outbox_topics.subscriptions <> '{}'::text[])) known
             FULL JOIN ( SELECT DISTINCT synod_outbox.topic
                   FROM public.synod_outbox) added USING (topic))) s
     CROSS JOIN LATERAL ( SELECT count(*) AS backlog,
            min(unsent.added_at) AS oldest
           FROM ( SELECT synod_outbox.added_at
                   FROM public.synod_outbox
                  WHERE (synod_outbox.topic = s.topic)
                UNION ALL
                 SELECT synod_outbox_queue.added_at
                   FROM public.synod_outbox_queue
                  WHERE ((synod_outbox_queue.topic = s.topic) AND (synod_outbox_queue.subscription = s.subscription))) unsent) messages)
     CROSS JOIN LATERAL ( SELECT count(synod_outbox_keys.token) FILTER (WHERE (synod_outbox_keys.due_at > statement_timestamp())) AS claimed_keys,
            count(synod_outbox_keys.reason) AS failing_keys,
            (count(*) - count(synod_outbox_keys.due_at)) AS stopped_keys
           FROM public.synod_outbox_keys
          WHERE ((synod_outbox_keys.topic = s.topic) AND (synod_outbox_keys.subscription = s.subscription))) keys)
     CROSS JOIN LATERAL ( SELECT count(*) AS dead_letters
           FROM public.synod_outbox_dead
          WHERE ((synod_outbox_dead.topic = s.topic) AND (synod_outbox_dead.subscription = s.subscription))) dead)
     LEFT JOIN LATERAL ( SELECT synod_outbox_keys.key AS worst_key,
            synod_outbox_keys.reason AS worst_reason
           FROM public.synod_outbox_keys
          WHERE (((synod_outbox_keys.topic = s.topic) AND (synod_outbox_keys.subscription = s.subscription)) AND (synod_outbox_keys.failures > 0))
          ORDER BY synod_outbox_keys.failures DESC, synod_outbox_keys.key DESC
         LIMIT 1) worst ON (true));

CREATE TABLE public.synod_saga_barriers (
    key bytea NOT NULL,
    state text NOT NULL,
    previous text DEFAULT 'absent'::text NOT NULL,
    result bytea DEFAULT '\x'::bytea NOT NULL,
    created_at timestamp with time zone DEFAULT statement_timestamp() NOT NULL
);

CREATE TABLE public.synod_sagas (
    id bytea NOT NULL,
    fingerprint bigint NOT NULL,
    version bigint NOT NULL,
    state text NOT NULL,
    started_at timestamp with time zone NOT NULL,
    due_at timestamp with time zone NOT NULL,
    value bytea NOT NULL,
    CONSTRAINT synod_sagas_state_check CHECK ((state = ANY (ARRAY['active'::text, 'parked'::text, 'ended'::text])))
);

CREATE VIEW public.synod_sagas_status AS
 SELECT COALESCE(saga.id, encode(stored.id, 'escape'::text)) AS id,
    saga.name,
    shown.state,
    ((stored.state = 'parked'::text) OR (stored.due_at <= (statement_timestamp() - '00:01:00'::interval))) AS is_stuck,
    saga.step,
    saga.phase,
    saga.attempts,
    saga.last_error,
    saga.abort_reason,
    stored.started_at,
    stored.due_at
   FROM public.synod_sagas stored,
    LATERAL public.synod_sagas_decode(stored.value) saga(id, name, step, phase, attempts, last_error, abort_reason, has_open_call),
    LATERAL ( SELECT
                CASE
                    WHEN (stored.state = 'parked'::text) THEN 'parked'::text
                    WHEN (stored.due_at > statement_timestamp()) THEN
                    CASE
                        WHEN saga.has_open_call THEN 'running'::text
                        ELSE 'waiting'::text
                    END
                    ELSE
                    CASE
                        WHEN saga.has_open_call THEN 'abandoned'::text
                        ELSE 'due'::text
                    END
                END AS state) shown
  WHERE (stored.state = ANY (ARRAY['active'::text, 'parked'::text]));

CREATE TABLE public.synod_xa_log (
    name bytea NOT NULL,
    version bigint NOT NULL,
    value bytea NOT NULL
)
WITH (fillfactor='10');

CREATE TABLE public.transfers (
    number bigint
);

INSERT INTO public.synod_cache_changes VALUES ('users', 0, '\x');
INSERT INTO public.synod_cache_changes VALUES ('users', 1, '\x616461');
INSERT INTO public.synod_cache_changes VALUES ('users', 2, '\x626f62');

INSERT INTO public.synod_cache_logs VALUES ('users', '9876580e734f83b4', 3);

INSERT INTO public.synod_fences VALUES ('\x6162616e646f6e6564', 1577836800995114, 1577836800995114);

INSERT INTO public.synod_inbox VALUES ('billing', 'seen', '2020-01-01 00:00:01.42388+00');

INSERT INTO public.synod_locks VALUES ('\x69642f636f756e7465722f696e766f69636573', 1, '\x73796e6f642d69642031206e6578743d310a');
INSERT INTO public.synod_locks VALUES ('\x69642f736b69707065642f7469636b657473', 1, '\x73796e6f642d69642031206e6578743d313537373735303430303433363030300a');
INSERT INTO public.synod_locks VALUES ('\x69642f6c61796f75742f6f7264657273', 1, '\x73796e6f642d696420312065706f63683d31373335363839363030303030207469636b3d312074696d653d343220776f726b65723d31302073657175656e63653d31310a');
INSERT INTO public.synod_locks VALUES ('\x69642f776f726b65722f312f6f7264657273', 1, '\x73796e6f642d6964203120746f6b656e3d30206e6f6e63653d3137343036353435383332343731353635373936206c656173653d313830303030303630303030302e2e31383030303030363330303030207370656e743d206c6162656c3d72656c65617365640a');
INSERT INTO public.synod_locks VALUES ('\x69642f636f756e7465722f7469636b657473', 2, '\x73796e6f642d69642031206e6578743d313030310a');
INSERT INTO public.synod_locks VALUES ('\x68656c64', 0, '\x0102000000e44c3064867a4e60a17427addfe2c87d000000000000000002000000000000000800000072656c6561736564010292b50e6138c91900f84302223b04ba64f8b3cbd4c604ba640070c9b28b0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000103000000000000000000000000000000000000000000000000f84302223b04ba6400');
INSERT INTO public.synod_locks VALUES ('\xff', 0, '\x0001373235383131383430313339393835382032313437343835323836342030203135203737323930353137343730303738333230333620313537373735303430303433363935332030203020302030203020302030203020302030203020302030203020333020302030203330302030203332203020302030203020302030203020302030203020302030203020302030203020302030203020302030203020333030203020302030203020302030203020302030203020302030203020302030203020302030203020302030');
INSERT INTO public.synod_locks VALUES ('\x66726565', 0, '\x0101000000000000000000000000000000000000000000000000000000000000000000000000000000010300000000000000000000000000000000000000000000000008c47f233b04ba6400');

INSERT INTO public.synod_locks_leases VALUES ('\x68656c64', '\xe44c3064867a4e60a17427addfe2c87d00000000000000000200000000000000', 7258118401481131000, '\x0800000072656c6561736564', '\x01', 'holding', '\x92b50e6138c91900', 7258118401481131000, 7258119001481131000, 600000000000, false, false);

INSERT INTO public.synod_outbox OVERRIDING SYSTEM VALUE VALUES (8, '2020-01-01 00:00:01.311334+00', '7b9c569c-48cd-48b6-b9e6-2fae48ef0aed', 'default', 'a', 'origin: released
', '\x756e66657463686564');

INSERT INTO public.synod_outbox_dead VALUES (1577836801295172, '2020-01-01 00:00:01.271677+00', '4997ab51-c2eb-4483-b580-4a625a4a1ec3', 'default', 'default', 'b', 'origin: released
', '\x64656164', '2020-01-01 00:00:01.305204+00', 1, 'refused', true);

INSERT INTO public.synod_outbox_keys VALUES ('default', 'default', 'b', NULL, NULL, NULL, 0, NULL, NULL, 1577836801295173, 0, 0);
INSERT INTO public.synod_outbox_keys VALUES ('default', 'default', 'a', '2020-01-01 01:00:01.310278+00', NULL, NULL, 1, 'no broker', NULL, 1577836801308269, 0, 0);
INSERT INTO public.synod_outbox_keys VALUES ('orders', 'audit', 'a', '2020-01-01 00:00:01.343683+00', NULL, NULL, 0, NULL, NULL, 1577836801343684, 0, 0);

INSERT INTO public.synod_outbox_queue VALUES (1577836801295173, '2020-01-01 00:00:01.278274+00', '6059b6ce-0437-47b1-a4f3-d9e0ef5515b7', 'default', 'default', 'b', 'origin: released
', '\x73746f70706564');
INSERT INTO public.synod_outbox_queue VALUES (1577836801308269, '2020-01-01 00:00:01.306955+00', '8af68428-ae8c-46f8-8d14-d8f60a3295a6', 'default', 'default', 'a', 'origin: released
', '\x6661696c6564');
INSERT INTO public.synod_outbox_queue VALUES (1577836801343684, '2020-01-01 00:00:01.337995+00', '129f8f8b-0a99-4f12-8ad9-b0ef59f4af02', 'orders', 'audit', 'a', 'origin: released
', '\x736861726564');

INSERT INTO public.synod_outbox_topics VALUES ('default', '{default}', 1577836801310105, '2020-01-01 00:00:01.310105+00', '{"2020-01-01 00:00:01.308598+00"}', 0, 0, NULL, '2020-01-01 00:00:31.295171+00', 16433);
INSERT INTO public.synod_outbox_topics VALUES ('', '{}', 0, '2020-01-01 00:00:01.328356+00', NULL, 0, 0, NULL, '-infinity', NULL);
INSERT INTO public.synod_outbox_topics VALUES ('orders', '{audit,default}', 1577836801353516, '2020-01-01 00:00:01.353516+00', '{"2020-01-01 00:00:01.343683+00","2020-01-01 00:00:01.347249+00"}', 0, 0, NULL, '2020-01-01 00:00:31.343683+00', 16433);

INSERT INTO public.synod_saga_barriers VALUES ('\x6f726465722f312f72657365727665', 'done', 'absent', '\x72656365697074', '2020-01-01 00:00:01.613832+00');
INSERT INTO public.synod_saga_barriers VALUES ('\x6f726465722f312f636861726765', 'done', 'absent', '\x72656365697074', '2020-01-01 00:00:01.645894+00');

INSERT INTO public.synod_sagas VALUES ('\xff', 0, 0, 'ended', '9999-01-01 00:00:00+00', '9999-01-01 00:00:00+00', '\x000131353737383336383030383938323732203231343734383533303035203020313520373732393035313734373030373833323033362030');
INSERT INTO public.synod_sagas VALUES ('\x31', -7139647261603912002, 1577836801625785, 'active', '2020-01-01 00:00:01.570085+00', '2020-01-01 00:00:11.625739+00', '\x01050000006f7264657203000000010000000700000072657365727665020100000006000000636861726765030100000004000000736869700301000000310600000061206c616d7002010700000072656365697074000000000000010001000000010000000000000000000000000000');

INSERT INTO public.synod_xa_log VALUES ('\xff', 0, '\x000137323538313138343031333939383538203231343734383533303536203020313520373732393035313734373030373833323033362030');
INSERT INTO public.synod_xa_log VALUES ('\x78612f62616e6b', 2, '\x01a41fb674b0df51cf0100000000000000000000000000000001');
INSERT INTO public.synod_xa_log VALUES ('\x78612f62616e6b2f636635316466623037346236316661342f30', 4, '\x010100000000000000010000000000000002000000000000006401000001010800000072656c656173656480ee3600000000000200000001000000610100000062080000000101a41fb674b0df51cf0000000000000000010000000000000001000000000000000102a41fb674b0df51cf0000000000000000010000000000000023ca8cb95357c51f020000000010000000000000011000000000000001030000000000000000ffffffffffffffff23caacb95357c51f23ca8cb95357c51f01030000000000000000fdffffffffffffffe49f03179d1b436b96cb44d7b0a5bfa801030000000000000000fdffffffffffffffe49f03179d1b436bf2492f216437f0fe0103e49f03179d1b436b0010000000000000220300000000000023ca8cb95357c51f0103e49f03179d1b436b0110000000000000230300000000000023ca8cb95357c51f01030000000000000000feffffffffffffff00000000000000000000000000000000000000000000000000000000000000000000000000000000');

SELECT pg_catalog.setval('public.synod_locks_tokens', 7258118401471891, true);

SELECT pg_catalog.setval('public.synod_outbox_position_seq', 10, true);

ALTER TABLE ONLY public.synod_cache_changes
    ADD CONSTRAINT synod_cache_changes_pkey PRIMARY KEY (name, slot);

ALTER TABLE ONLY public.synod_cache_logs
    ADD CONSTRAINT synod_cache_logs_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.synod_fences
    ADD CONSTRAINT synod_fences_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.synod_inbox
    ADD CONSTRAINT synod_inbox_pkey PRIMARY KEY (consumer, id);

ALTER TABLE ONLY public.synod_locks_leases
    ADD CONSTRAINT synod_locks_leases_name_state_place_key UNIQUE (name, state, place);

ALTER TABLE ONLY public.synod_locks_leases
    ADD CONSTRAINT synod_locks_leases_pkey PRIMARY KEY (owner, name);

ALTER TABLE ONLY public.synod_locks
    ADD CONSTRAINT synod_locks_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.synod_outbox_dead
    ADD CONSTRAINT synod_outbox_dead_pkey PRIMARY KEY (topic, subscription, number);

ALTER TABLE public.synod_outbox
    ADD CONSTRAINT synod_outbox_key_text CHECK ((octet_length(key) <= 2048)) NOT VALID;

ALTER TABLE ONLY public.synod_outbox
    ADD CONSTRAINT synod_outbox_pkey PRIMARY KEY (topic, "position");

ALTER TABLE ONLY public.synod_outbox_queue
    ADD CONSTRAINT synod_outbox_queue_pkey PRIMARY KEY (topic, subscription, key, number);

ALTER TABLE ONLY public.synod_outbox_topics
    ADD CONSTRAINT synod_outbox_topics_pkey PRIMARY KEY (topic, last_number);

ALTER TABLE ONLY public.synod_saga_barriers
    ADD CONSTRAINT synod_saga_barriers_created_at_key_key UNIQUE (created_at, key);

ALTER TABLE ONLY public.synod_saga_barriers
    ADD CONSTRAINT synod_saga_barriers_pkey PRIMARY KEY (key);

ALTER TABLE ONLY public.synod_sagas
    ADD CONSTRAINT synod_sagas_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.synod_sagas
    ADD CONSTRAINT synod_sagas_state_due_at_id_key UNIQUE (state, due_at, id);

ALTER TABLE ONLY public.synod_xa_log
    ADD CONSTRAINT synod_xa_log_pkey PRIMARY KEY (name);

CREATE INDEX synod_inbox_consumer_received_at_idx ON public.synod_inbox USING btree (consumer, received_at);

CREATE INDEX synod_outbox_keys_topic_subscription_coalesce_idx ON public.synod_outbox_keys USING btree (topic, subscription, COALESCE(claimed_at, due_at, 'infinity'::timestamp with time zone)) WHERE (due_at IS NOT NULL);

CREATE INDEX synod_outbox_keys_topic_subscription_key_coalesce_idx ON public.synod_outbox_keys USING btree (topic, subscription, key, COALESCE(claimed_at, due_at, 'infinity'::timestamp with time zone));

CREATE INDEX synod_outbox_keys_topic_subscription_key_coalesce_idx1 ON public.synod_outbox_keys USING btree (topic, subscription, key COLLATE "POSIX", COALESCE(claimed_at, due_at, 'infinity'::timestamp with time zone)) WHERE (expiries > 0);

CREATE CONSTRAINT TRIGGER order_commits AFTER INSERT ON public.synod_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.synod_outbox_order();

CREATE TRIGGER synod_export BEFORE INSERT ON public.synod_locks FOR EACH ROW WHEN ((new.version > 0)) EXECUTE FUNCTION public.synod_locks_export();

COMMENT ON TRIGGER synod_export ON public.synod_locks IS 'synod: the oldest table of this name';

CREATE CONSTRAINT TRIGGER synod_xa_mirror AFTER INSERT OR UPDATE ON public.synod_locks FROM public.synod_xa_log NOT DEFERRABLE INITIALLY IMMEDIATE FOR EACH ROW WHEN (((pg_trigger_depth() = 0) AND (new.name ~~ '\x78612f25'::bytea) AND (new.value <> '\x'::bytea) AND ((length(new.value) = 26) OR (encode(new.name, 'escape'::text) ~ '/[0-9a-f]{16}/[0-9]+$'::text)))) EXECUTE FUNCTION public.synod_xa_log('locks');

CREATE CONSTRAINT TRIGGER synod_xa_mirror AFTER INSERT OR UPDATE ON public.synod_xa_log FROM public.synod_locks NOT DEFERRABLE INITIALLY IMMEDIATE FOR EACH ROW WHEN ((pg_trigger_depth() = 0)) EXECUTE FUNCTION public.synod_xa_log('log');

CREATE CONSTRAINT TRIGGER wake_relays AFTER INSERT ON public.synod_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.synod_outbox_notify();

CREATE CONSTRAINT TRIGGER wake_runners AFTER INSERT OR UPDATE OF state ON public.synod_sagas DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN (((new.state = 'active'::text) AND (new.due_at <= statement_timestamp()))) EXECUTE FUNCTION public.synod_sagas_on_due();

COMMIT;

BEGIN; INSERT INTO public.transfers VALUES (1); PREPARE TRANSACTION 'synod-cf51dfb074b61fa4-0-1-1fc55753b98cca23:bank/b';
BEGIN; INSERT INTO public.transfers VALUES (1); PREPARE TRANSACTION 'synod-cf51dfb074b61fa4-0-1-1fc55753b98cca23:bank/a';
BEGIN; INSERT INTO public.transfers VALUES (2); PREPARE TRANSACTION 'synod-cf51dfb074b61fa4-0-1-1fc55753b99cca23:bank/b';
BEGIN; INSERT INTO public.transfers VALUES (2); PREPARE TRANSACTION 'synod-cf51dfb074b61fa4-0-1-1fc55753b99cca23:bank/a';
