-- Written by commit 4cfb0ae on PostgreSQL 15. Never record this file again: users cannot either.
-- This is `pg_dump --no-owner --no-privileges --inserts` without its comments and psql commands, and then the prepared branches.
--
-- With the server's clock at 2020-01-01, so that leases and pauses are over:
--   lock    "abandoned" was acquired with the tokens 1 and 3. Both passed the fence, and the second was not released.
--   ids     Worker 1 has reserved "orders" in Layout::BIGINT from 1,800,000,600,000 ms for 30 s. The counter "tickets" began
--           at 1, and one segment of 1,000 was taken.
--   outbox  Key "a" has the message "failed" in its queue, and "unfetched" that no relay has seen. Key "b" has the dead
--           letter "dead", which stops the message "stopped". Each has the header "origin: released".
--   inbox   The consumer "billing" has recorded "seen".
--   saga    "1" of "order" has the input "a lamp". The steps "reserve" and "charge" have recorded "receipt" at the barrier,
--           and the process ended before "charge" answered.
-- With the clock at 2200-01-01, so that leases last:
--   lock    "held" was acquired for 10 minutes, with the label "released".
--   XA      Seat 0 of the manager "bank" has prepared two transactions in the parties "a" and "b". Each branch inserts the
--           number of its transaction into `transfers`. The log has the commit of the first, and nothing of the second.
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

CREATE DOMAIN public.synod_outbox_key_text AS text COLLATE pg_catalog."C"
	CONSTRAINT synod_outbox_key_text_check CHECK ((octet_length(VALUE) <= 2048));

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
    LANGUAGE plpgsql STABLE
    AS $$
BEGIN
    IF needed <> 'inbox 1' THEN
        RAISE 'the tables have the format "inbox 1", and this program needs "%": use the release that has created them, or choose another name', needed
            USING ERRCODE = 'SY010';
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION public.synod_outbox_add(_format text, _topic text, _key text, _headers text, _payload bytea) RETURNS bytea
    LANGUAGE plpgsql
    AS $$
DECLARE
    _id uuid := gen_random_uuid();
BEGIN
    IF "synod_outbox_require"(_format) THEN
        INSERT INTO "synod_outbox" (id, topic, key, headers, payload) VALUES (_id, _topic, _key, _headers, _payload);
    END IF;
    RETURN uuid_send(_id);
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
        FROM "synod_outbox_queue" AS q WHERE (q.topic, q.subscription, q.key) = (_topic, _subscription, k.key) AND q.number <= _last_claimed
        ORDER BY q.number LIMIT CASE k.failures WHEN 0 THEN _full_messages ELSE 1 END
    ) AS m ON m.bytes_before < _full_bytes
    -- The range and the order leave the planner only the index on due_at.
    WHERE (k.topic, k.subscription, k.token) = (_topic, _subscription, _token) AND k.due_at BETWEEN _expiry AND _expiry
    ORDER BY k.due_at;
END $$;

SET default_tablespace = '';

SET default_table_access_method = heap;

CREATE TABLE public.synod_outbox_topics (
    topic text NOT NULL COLLATE pg_catalog."C",
    subscriptions text[] NOT NULL,
    last_number bigint DEFAULT 0 NOT NULL,
    changed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);

CREATE FUNCTION public.synod_outbox_distribute(locked public.synod_outbox_topics) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
BEGIN
    WITH batch AS (
        SELECT ctid AS place, sum(octet_length(payload)) OVER (ORDER BY position ROWS UNBOUNDED PRECEDING) - octet_length(payload) AS bytes_before
        FROM "synod_outbox" WHERE topic = locked.topic ORDER BY position LIMIT 1000
    ), moved AS (
        DELETE FROM "synod_outbox" WHERE ctid = ANY (ARRAY(SELECT place FROM batch WHERE bytes_before < 4194304)) RETURNING *
    ), numbered AS (
        SELECT locked.last_number + row_number() OVER (ORDER BY position) AS number, * FROM moved
    ), queued AS (
        INSERT INTO "synod_outbox_queue"
        SELECT number, added_at, id, topic, subscription, key, headers, payload FROM numbered, unnest(locked.subscriptions) AS subscription
    ), scheduled AS (
        INSERT INTO "synod_outbox_keys" (topic, subscription, key, due_at)
        SELECT locked.topic, subscription, key, locked.changed_at
        FROM (SELECT key FROM numbered GROUP BY key ORDER BY min(number)) AS keys, unnest(locked.subscriptions) AS subscription
        ON CONFLICT (topic, subscription, key) DO NOTHING
    )
    UPDATE "synod_outbox_topics" SET last_number = last_number + (SELECT count(*) FROM moved) WHERE topic = locked.topic;
    RETURN EXISTS (SELECT FROM "synod_outbox" WHERE topic = locked.topic);
END $$;

CREATE FUNCTION public.synod_outbox_exchange(_topic text, _subscription text, _token bigint, _max_keys bigint, _ttl interval, _keys text[], _tokens bigint[], _sent_through bigint[], _verdicts text[], _delays interval[], _reasons bytea[], OUT has_more boolean, OUT claimed bigint, OUT expiry timestamp with time zone, OUT last_claimed bigint) RETURNS record
    LANGUAGE plpgsql
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
DECLARE
    known "synod_outbox_topics";
    _now timestamptz;
BEGIN
    SELECT * INTO known FROM "synod_outbox_topics" WHERE topic = _topic;
    _now := clock_timestamp();
    -- An idle relay writes nothing.
    IF _subscription = ANY (known.subscriptions) AND known.changed_at <= _now AND cardinality(_keys) = 0
        AND NOT EXISTS (SELECT FROM "synod_outbox" WHERE topic = _topic)
        AND (
            SELECT due_at FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription) AND due_at <= _now ORDER BY due_at LIMIT 1
        ) IS NULL
        AND NOT pg_is_in_recovery()
    THEN
        SELECT false, 0, _now, 0 INTO has_more, claimed, expiry, last_claimed;
        RETURN;
    END IF;
    IF _subscription = 'default' AND coalesce(cardinality(known.subscriptions), 0) = 0 THEN
        PERFORM "synod_outbox_subscribe"(_topic, _subscription);
    END IF;
    known := "synod_outbox_lock"(_topic, _subscription);

    PERFORM "synod_outbox_settle"(_topic, _subscription, key, token, sent_through, verdict, delay,
        CASE getdatabaseencoding() WHEN 'UTF8' THEN convert_from(reason, 'UTF8') ELSE encode(reason, 'escape') END)
    FROM unnest(_keys, _tokens, _sent_through, _verdicts, _delays, _reasons) AS s (key, token, sent_through, verdict, delay, reason);
    has_more := "synod_outbox_distribute"(known);

    _now := greatest(clock_timestamp(), known.changed_at);
    expiry := _now + _ttl;
    UPDATE "synod_outbox_keys" SET due_at = expiry, token = _token,
        claimed_by = concat_ws(' ', current_setting('application_name'), host(inet_client_addr()))
    WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription) AND due_at <= _now
        ORDER BY due_at LIMIT _max_keys
    ));
    GET DIAGNOSTICS claimed = ROW_COUNT;
    SELECT last_number INTO last_claimed FROM "synod_outbox_topics" WHERE topic = _topic;
END $$;

CREATE FUNCTION public.synod_outbox_lock(_topic text, _subscription text) RETURNS public.synod_outbox_topics
    LANGUAGE plpgsql
    SET lock_timeout TO '4s'
    AS $$
DECLARE
    locked "synod_outbox_topics";
    step interval;
BEGIN
    SELECT * INTO locked FROM "synod_outbox_topics" WHERE topic = _topic AND _subscription = ANY (subscriptions) FOR UPDATE;
    IF NOT FOUND THEN
        RAISE 'the topic % has no subscription %', quote_literal(_topic), quote_literal(_subscription) USING ERRCODE = 'SY011';
    END IF;
    -- After a backward step of the clock, all keys would wait for the length of the step.
    step := locked.changed_at - clock_timestamp();
    IF step > '1s' THEN
        UPDATE "synod_outbox_keys" SET due_at = due_at - step WHERE topic = _topic AND due_at IS NOT NULL;
    END IF;
    -- Numbers follow the clock in microseconds, so that they still grow after a restore.
    UPDATE "synod_outbox_topics" SET changed_at = clock_timestamp(),
        last_number = greatest(last_number, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint)
    WHERE topic = _topic RETURNING * INTO locked;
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
    -- PostgreSQL refuses to prepare a transaction that has notified. The setting keeps the answer for the other rows.
    IF coalesce(
        nullif(current_setting('synod.skip_notify', true), ''),
        set_config('synod.skip_notify', (current_query() ~* 'prepare\s+transaction' IS TRUE)::text, true)
    )::boolean THEN
        RETURN NULL;
    END IF;
    IF pg_try_advisory_xact_lock(hashtextextended(NEW.topic, TG_RELID::bigint)) THEN
        PERFORM pg_notify('synod_outbox', left(NEW.topic, 100));
    END IF;
    RETURN NULL;
END $$;

CREATE FUNCTION public.synod_outbox_require(needed text) RETURNS boolean
    LANGUAGE plpgsql STABLE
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
    AS $$
DECLARE
    dead "synod_outbox_dead";
BEGIN
    IF (_resolution IN ('retry', 'discard')) IS NOT true THEN
        RAISE 'the resolution % must be ''retry'' or ''discard''', quote_nullable(_resolution) USING ERRCODE = 'invalid_parameter_value';
    END IF;
    PERFORM "synod_outbox_lock"(_topic, _subscription);
    DELETE FROM "synod_outbox_dead" WHERE (topic, subscription, number) = (_topic, _subscription, _number) RETURNING * INTO dead;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    IF _resolution = 'retry' THEN
        -- A claim may cover the earlier number of a key that has continued, and its settlement would delete the message unsent.
        IF NOT dead.stops_key THEN
            UPDATE "synod_outbox_topics" SET last_number = last_number + 1 WHERE topic = _topic RETURNING last_number INTO dead.number;
        END IF;
        INSERT INTO "synod_outbox_queue" VALUES (dead.number, dead.added_at, dead.id, _topic, _subscription, dead.key, dead.headers, dead.payload);
    END IF;
    DELETE FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (_topic, _subscription, dead.key) AND dead.stops_key;
    INSERT INTO "synod_outbox_keys" (topic, subscription, key, due_at)
    SELECT topic, subscription, key, clock_timestamp() FROM "synod_outbox_queue"
    WHERE (topic, subscription, key) = (_topic, _subscription, dead.key) LIMIT 1 ON CONFLICT DO NOTHING;
    RAISE LOG 'outbox: % has resolved the dead letter % of the subscription % of the topic % by %',
        session_user, dead.id, to_json(_subscription), to_json(_topic), _resolution;
    PERFORM pg_notify('synod_outbox', _topic);
    RETURN true;
END $$;

CREATE FUNCTION public.synod_outbox_settle(_topic text, _subscription text, _key text, _token bigint, _sent_through bigint, _verdict text, _delay interval, _reason text) RETURNS void
    LANGUAGE plpgsql
    AS $$
DECLARE
    _failures bigint;
    _first bigint;
BEGIN
    DELETE FROM "synod_outbox_keys" WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND token = _token
    RETURNING failures, CASE WHEN _verdict IS NOT NULL THEN _reason WHEN _sent_through IS NULL THEN reason END
    INTO _failures, _reason;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    IF _sent_through IS NOT NULL THEN
        DELETE FROM "synod_outbox_queue" WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND number <= _sent_through;
        _failures := 0;
    END IF;
    SELECT number INTO _first FROM "synod_outbox_queue"
    WHERE (topic, subscription, key) = (_topic, _subscription, _key) AND number > coalesce(_sent_through, 0) ORDER BY number LIMIT 1;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    _failures := _failures + (_verdict IS NOT NULL)::integer;
    IF _verdict IN ('stop', 'continue') THEN
        WITH failed AS (
            DELETE FROM "synod_outbox_queue" WHERE (topic, subscription, key, number) = (_topic, _subscription, _key, _first) RETURNING *
        )
        INSERT INTO "synod_outbox_dead" SELECT *, clock_timestamp(), _failures, _reason, _verdict = 'stop' FROM failed;
        _failures := 0;
        _reason := NULL;
        IF _verdict = 'continue' AND NOT EXISTS (SELECT FROM "synod_outbox_queue" WHERE (topic, subscription, key) = (_topic, _subscription, _key)) THEN
            RETURN;
        END IF;
    END IF;
    INSERT INTO "synod_outbox_keys" (topic, subscription, key, due_at, failures, reason)
    VALUES (_topic, _subscription, _key, CASE WHEN _verdict = 'stop' THEN NULL ELSE clock_timestamp() + _delay END, _failures, _reason);
END $$;

CREATE FUNCTION public.synod_outbox_subscribe(_topic text, _subscription text) RETURNS void
    LANGUAGE plpgsql
    SET lock_timeout TO '4s'
    AS $$
BEGIN
    INSERT INTO "synod_outbox_topics" AS stored (topic, subscriptions) VALUES (_topic, ARRAY[_subscription])
    ON CONFLICT (topic) DO UPDATE SET subscriptions = array_remove(stored.subscriptions, _subscription) || _subscription;
    IF cardinality(("synod_outbox_lock"(_topic, _subscription)).subscriptions) > 64 THEN
        RAISE 'a topic has at most 64 subscriptions' USING ERRCODE = 'SY012';
    END IF;
END $$;

CREATE FUNCTION public.synod_outbox_unsubscribe(_topic text, _subscription text) RETURNS void
    LANGUAGE plpgsql
    AS $$
BEGIN
    PERFORM "synod_outbox_lock"(_topic, _subscription);
    UPDATE "synod_outbox_topics" SET subscriptions = array_remove(subscriptions, _subscription) WHERE topic = _topic;
    DELETE FROM "synod_outbox_queue" WHERE (topic, subscription) = (_topic, _subscription);
    DELETE FROM "synod_outbox_keys" WHERE (topic, subscription) = (_topic, _subscription);
    DELETE FROM "synod_outbox_dead" WHERE (topic, subscription) = (_topic, _subscription);
    RAISE LOG 'outbox: % has deleted the subscription % of the topic %', session_user, to_json(_subscription), to_json(_topic);
END $$;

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

CREATE TABLE public.synod_outbox (
    "position" bigint NOT NULL,
    added_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    id uuid DEFAULT gen_random_uuid() NOT NULL,
    topic text DEFAULT 'default'::text NOT NULL COLLATE pg_catalog."C",
    key public.synod_outbox_key_text NOT NULL,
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
    reason text
)
WITH (autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='10000');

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
   FROM ((((( SELECT names.topic,
            (unnest(COALESCE(NULLIF(synod_outbox_topics.subscriptions, '{}'::text[]), '{default}'::text[])) COLLATE "C") AS subscription
           FROM (( SELECT synod_outbox_topics_1.topic
                   FROM public.synod_outbox_topics synod_outbox_topics_1
                UNION
                 SELECT synod_outbox.topic
                   FROM public.synod_outbox) names
             LEFT JOIN public.synod_outbox_topics USING (topic))) s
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

CREATE TABLE public.transfers (
    number integer
);

INSERT INTO public.synod_fences VALUES ('\x6162616e646f6e6564', 3, 3);

INSERT INTO public.synod_inbox VALUES ('billing', 'seen', '2020-01-01 00:00:03.954836+00');

INSERT INTO public.synod_locks VALUES ('\x6162616e646f6e6564', 3, '\x0101000000b549d0b6f9798c5cd28f1bcfb310f82b010000000000000008000000000000000800000072656c65617365640102030000000000000050543528369ae51550c4fedac19ae5150070c9b28b000000030000000000000000');
INSERT INTO public.synod_locks VALUES ('\x69642f6c61796f75742f6f7264657273', 1, '\x73796e6f642d696420312065706f63683d31373335363839363030303030207469636b3d312074696d653d343220776f726b65723d31302073657175656e63653d31310a');
INSERT INTO public.synod_locks VALUES ('\x69642f776f726b65722f312f6f7264657273', 1, '\x73796e6f642d6964203120746f6b656e3d30206e6f6e63653d3133323439323439323331303639393732383938206c656173653d313830303030303630303030302e2e31383030303030363330303030207370656e743d206c6162656c3d72656c65617365640a');
INSERT INTO public.synod_locks VALUES ('\x69642f636f756e7465722f7469636b657473', 2, '\x73796e6f642d69642031206e6578743d313030310a');
INSERT INTO public.synod_locks VALUES ('\x68656c64', 1, '\x01010000003d19bad9e5dcf49f4c83432ba9895c16000000000000000002000000000000000800000072656c6561736564010201000000000000005870bd163b04ba6458e086c9c604ba640070c9b28b000000010000000000000000');
INSERT INTO public.synod_locks VALUES ('\x78612f62616e6b', 2, '\x0177db9ec5078ae06b0100000000000000000000000000000001');
INSERT INTO public.synod_locks VALUES ('\x78612f62616e6b2f366265303861303763353965646237372f30', 3, '\x010100000000000000010000000000000002000000000000009800000001010800000072656c656173656480ee360000000000020000000100000061010000006202000000010177db9ec5078ae06b000000000000000001000000000000000100000000000000010277db9ec5078ae06b0000000000000000010000000000000001000000000000000200000000100000000000000110000000000000000000000000000000000000000000000000000000000000');

INSERT INTO public.synod_outbox OVERRIDING SYSTEM VALUE VALUES (5, '2020-01-01 00:00:03.895118+00', '82bdeb61-0c4c-4af2-b3fa-35db1301de5d', 'default', 'a', 'origin: released
', '\x756e66657463686564');

INSERT INTO public.synod_outbox_dead VALUES (1577836802391186, '2020-01-01 00:00:02.285362+00', '8d8a9be3-09a9-427a-8fb9-4df370eb1248', 'default', 'default', 'b', 'origin: released
', '\x64656164', '2020-01-01 00:00:02.441882+00', 1, 'refused', true);

INSERT INTO public.synod_outbox_keys VALUES ('default', 'default', 'b', NULL, NULL, NULL, 0, NULL);
INSERT INTO public.synod_outbox_keys VALUES ('default', 'default', 'a', '2020-01-01 00:00:03.919632+00', NULL, NULL, 3, 'no broker');

INSERT INTO public.synod_outbox_queue VALUES (1577836802391185, '2020-01-01 00:00:02.219217+00', '735f9788-3c21-431b-a5a4-365d33f99c9b', 'default', 'default', 'a', 'origin: released
', '\x6661696c6564');
INSERT INTO public.synod_outbox_queue VALUES (1577836802391187, '2020-01-01 00:00:02.315012+00', '89957c6b-3a79-4491-85c3-0c069e6be1c6', 'default', 'default', 'b', 'origin: released
', '\x73746f70706564');

INSERT INTO public.synod_outbox_topics VALUES ('default', '{default}', 1577836803149131, '2020-01-01 00:00:03.149137+00');

INSERT INTO public.synod_saga_barriers VALUES ('\x6f726465722f312f72657365727665', 'done', 'absent', '\x72656365697074', '2020-01-01 00:00:04.111024+00');
INSERT INTO public.synod_saga_barriers VALUES ('\x6f726465722f312f636861726765', 'done', 'absent', '\x72656365697074', '2020-01-01 00:00:04.210278+00');

INSERT INTO public.synod_sagas VALUES ('\x31', -7139647261603912002, 1577836804160595, 'active', '2020-01-01 00:00:04.015304+00', '2020-01-01 00:00:44.160525+00', '\x01050000006f7264657203000000010000000700000072657365727665020100000006000000636861726765030100000004000000736869700301000000310600000061206c616d7002010700000072656365697074000000000000010001000000010000000000000000000000000000');

SELECT pg_catalog.setval('public.synod_outbox_position_seq', 5, true);

ALTER TABLE ONLY public.synod_fences
    ADD CONSTRAINT synod_fences_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.synod_inbox
    ADD CONSTRAINT synod_inbox_pkey PRIMARY KEY (consumer, id);

ALTER TABLE ONLY public.synod_locks
    ADD CONSTRAINT synod_locks_pkey PRIMARY KEY (name);

ALTER TABLE ONLY public.synod_outbox_dead
    ADD CONSTRAINT synod_outbox_dead_pkey PRIMARY KEY (topic, subscription, number);

ALTER TABLE ONLY public.synod_outbox_keys
    ADD CONSTRAINT synod_outbox_keys_pkey PRIMARY KEY (topic, subscription, key);

ALTER TABLE ONLY public.synod_outbox
    ADD CONSTRAINT synod_outbox_pkey PRIMARY KEY (topic, "position");

ALTER TABLE ONLY public.synod_outbox_queue
    ADD CONSTRAINT synod_outbox_queue_pkey PRIMARY KEY (topic, subscription, key, number);

ALTER TABLE ONLY public.synod_outbox_topics
    ADD CONSTRAINT synod_outbox_topics_pkey PRIMARY KEY (topic);

ALTER TABLE ONLY public.synod_saga_barriers
    ADD CONSTRAINT synod_saga_barriers_created_at_key_key UNIQUE (created_at, key);

ALTER TABLE ONLY public.synod_saga_barriers
    ADD CONSTRAINT synod_saga_barriers_pkey PRIMARY KEY (key);

ALTER TABLE ONLY public.synod_sagas
    ADD CONSTRAINT synod_sagas_pkey PRIMARY KEY (id);

ALTER TABLE ONLY public.synod_sagas
    ADD CONSTRAINT synod_sagas_state_due_at_id_key UNIQUE (state, due_at, id);

CREATE INDEX synod_inbox_consumer_received_at_idx ON public.synod_inbox USING btree (consumer, received_at);

CREATE INDEX synod_outbox_keys_topic_subscription_due_at_idx ON public.synod_outbox_keys USING btree (topic, subscription, due_at) WHERE (due_at IS NOT NULL);

CREATE CONSTRAINT TRIGGER wake_relays AFTER INSERT ON public.synod_outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION public.synod_outbox_notify();
COMMIT;

BEGIN; INSERT INTO public.transfers VALUES (1); PREPARE TRANSACTION 'synod-6be08a07c59edb77-0-1-1:bank/a';
BEGIN; INSERT INTO public.transfers VALUES (1); PREPARE TRANSACTION 'synod-6be08a07c59edb77-0-1-1:bank/b';
BEGIN; INSERT INTO public.transfers VALUES (2); PREPARE TRANSACTION 'synod-6be08a07c59edb77-0-1-2:bank/a';
BEGIN; INSERT INTO public.transfers VALUES (2); PREPARE TRANSACTION 'synod-6be08a07c59edb77-0-1-2:bank/b';
