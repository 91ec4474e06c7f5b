-- The rules of a lock. `LockState::decide` of synod-lock is their reference, and has the reasons.
--
-- An old snapshot, such as that of a dump, keeps all ended leases in the index. The row of a lock
-- therefore has a floor: no lease has a lower place, and scans begin there. The rows of version
-- 0.1.1 have the floor zero, which hides no lease.

CREATE OR REPLACE FUNCTION {table_now}() RETURNS bigint LANGUAGE sql AS
$$ SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint * 1000 $$;

-- Returns the leases in these states. Unlike IN, the subquery seeks the floor within each state.
CREATE OR REPLACE FUNCTION {table_scan}(lock_name bytea, floor bigint,
    states text[] DEFAULT '{holding, lingering, removed, waiting}')
RETURNS SETOF {table_leases} LANGUAGE sql STABLE AS $$
    SELECT lease.* FROM unnest(states) AS wanted, LATERAL (SELECT * FROM {table_leases}
        WHERE name = lock_name AND state = wanted AND place >= floor ORDER BY place) AS lease
$$;

-- Returns the first waiter, if the holders admit it. The modes 2 and 3 share a lock, and the limit
-- of each mode other than a permit reads as zero.
CREATE OR REPLACE FUNCTION {table_next}(lock_name bytea, floor bigint)
RETURNS bytea LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN owner FROM (
        SELECT owner, mode FROM {table_leases}
        WHERE name = lock_name AND place >= floor AND state = 'waiting' ORDER BY place LIMIT 1
    ) AS waiter WHERE (
        SELECT count(*) = 0 OR every(mode IN (E'\\x02', E'\\x03') AND waiter.mode IN (E'\\x02', E'\\x03'))
            OR count(*) < least(min({table_number}(mode, 2, 4)), {table_number}(waiter.mode, 2, 4))
        FROM {table_scan}(lock_name, floor, '{holding, lingering}'));
END $$;

-- Sends a notice on the channel of the owner's client, in the form that synod-lock parses.
CREATE OR REPLACE FUNCTION {table_notify}(owner bytea, token bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    client text := encode(int8send({table_number}(owner, 9, 8))
        || int8send({table_number}(owner, 1, 8)), 'hex');
BEGIN
    PERFORM pg_notify('synod_lock_' || client,
        concat(client, '-', {table_number}(owner, 17, 8), '-', {table_number}(owner, 25, 8), ' ' || token))
    -- A full queue would fail the commit. The waiter polls instead.
    WHERE pg_notification_queue_usage() < 0.6;
END $$;

-- Applies an encoded owner and `Operation`, and returns the encoded `Outcome`. It returns no bytes
-- if the client must read and write the record itself.
--
-- The tables change their size faster than their statistics, and a cached plan must suit any size.
-- IS TRUE keeps the search for an owner off the index of names, which has all ended leases.
CREATE OR REPLACE FUNCTION {table_decide}(lock_name bytea, request bytea, tells_token boolean)
RETURNS bytea LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    max_leases CONSTANT integer := 16384;
    max_waiter_ttl CONSTANT bigint := 10e9;
    max_handover_age CONSTANT bigint := 2e9;
    caller bytea := substr(request, 1, 32);
    encoded bytea := substr(request, 33);
    operation text := (ARRAY['acquire', 'renew', 'release', 'break', 'inspect'])[get_byte(encoded, 0)];
    wanted bytea := {table_mode}(encoded, 2);
    waiting text := (ARRAY['no', 'in queue', 'unordered'])[1 + get_byte(encoded, length(encoded) - 1)];
    -- The time-to-live, which follows the mode or the token, or how long a released lock lingers.
    ttl bigint := {table_number}(encoded,
        2 + CASE operation WHEN 'acquire' THEN length(wanted) WHEN 'renew' THEN 8 ELSE 0 END, 8);
    waiter_ttl bigint := least(ttl, max_waiter_ttl);
    -- A waiter keeps its time-to-live for a hand-over. Exactly `max_waiter_ttl` means "unknown".
    waiter_length bigint := ttl + (ttl = max_waiter_ttl)::integer;
    head record;
    now bigint;
    floor bigint := 0;
    live record;
    shown bytea;
    own {table_leases};
    other {table_leases};
    successor bytea;
    is_awaited boolean := false;
    outcome bytea := E'\\x03'; -- Ended
BEGIN
    -- 1. Lock the row. A backward scan usually meets its latest version first, and the planner
    -- would drop that order for an equality.
    SELECT ctid, version, value INTO head FROM {table}
    WHERE name BETWEEN lock_name AND lock_name ORDER BY name DESC LIMIT 1 FOR UPDATE;
    IF NOT FOUND THEN
        INSERT INTO {table} AS stored VALUES (lock_name, 0, '')
        ON CONFLICT (name) DO UPDATE SET version = stored.version RETURNING ctid, version, value INTO head;
    END IF;
    now := {table_now}();

    -- 2. Import a record, unless a client has needed that form lately.
    IF head.version > 0 THEN
        PERFORM FROM {table_leases}
        WHERE name = lock_name AND owner = '' AND expires - now BETWEEN 0 AND length;
        IF head.value <> '' AND (FOUND OR {table_decode}(lock_name, head.value) IS NULL) THEN
            RETURN '';
        END IF;
        DELETE FROM {table_leases} WHERE name = lock_name;
        INSERT INTO {table_leases} SELECT * FROM unnest({table_decode}(lock_name, head.value));
    ELSE
        floor := {table_number}(head.value, length(head.value) - 8, 8);
    END IF;

    -- 3. Remove the expired leases, and undo a backward step of the clock. The places of a free
    -- lock continue from the time, which normally exceeds those of its ended leases.
    SELECT count(*) FILTER (WHERE expires > now), min(place) AS first, max(place) AS last,
        bool_or(expires <= now OR expires > now + length) AS needs_expiry,
        bool_or(state = 'waiting') AS has_waiters,
        bool_or(state = 'holding' AND mode = E'\\x01' AND expires > now) AS is_exclusive,
        bool_or(state = 'removed' OR mode = E'\\x03') AS may_wake
    INTO live FROM {table_scan}(lock_name, floor);
    floor := coalesce(live.first, now);
    IF live.needs_expiry THEN
        DELETE FROM {table_leases} WHERE name = lock_name AND place >= floor AND expires <= now;
        UPDATE {table_leases} SET expires = now + length
        WHERE name = lock_name AND place >= floor AND expires > now + length;
    END IF;

    -- 4. Apply the operation. A new owner begins as the last waiter.
    SELECT * INTO own FROM {table_leases} WHERE owner = caller AND (name = lock_name) IS TRUE;
    IF operation = 'acquire' THEN
        IF own.state IS NULL AND live.count < max_leases THEN
            INSERT INTO {table_leases} VALUES (lock_name, caller, coalesce(live.last + 1, floor),
                {table_text}(encoded, 10 + length(wanted)), wanted, 'waiting', '',
                now, now + waiter_ttl, waiter_length);
        END IF;
        successor := CASE WHEN live.count = 0 THEN caller
            WHEN NOT live.is_exclusive THEN {table_next}(lock_name, floor) END;
    END IF;
    CASE
    WHEN operation = 'inspect' THEN
        SELECT E'\\x07' || {table_list}(count(*), -- Leases
            string_agg({table_encode}(lease, greatest(now - since, 0), expires - now), '' ORDER BY place))
        INTO outcome FROM {table_scan}(lock_name, floor) AS lease;
    WHEN successor = caller THEN
        UPDATE {table_leases}
        SET state = 'holding', detail = {table_bytes}(nextval({table_tokens}::regclass)),
            since = now, expires = now + ttl, length = ttl, is_woken = false
        WHERE owner = caller AND (name = lock_name) IS TRUE RETURNING E'\\x01' || detail INTO outcome; -- Granted
    WHEN operation = 'acquire' AND coalesce(own.state, 'waiting') = 'waiting' THEN
        IF own.expires - now < waiter_ttl * 3 / 4 THEN
            UPDATE {table_leases} SET expires = now + waiter_ttl, length = waiter_length
            WHERE owner = caller AND (name = lock_name) IS TRUE;
        ELSIF own.length <> waiter_length THEN
            UPDATE {table_leases} SET length = waiter_length
            WHERE owner = caller AND (name = lock_name) IS TRUE;
        ELSIF own.state IS NULL AND waiting <> 'in queue' THEN
            DELETE FROM {table_leases} WHERE owner = caller AND (name = lock_name) IS TRUE;
        END IF;
        is_awaited := waiting = 'unordered';
        -- The caller is told of the holder that ends first, or else of the first waiter. It watches
        -- the last waiter ahead of it, or else that holder.
        SELECT * INTO other FROM {table_scan}(lock_name, floor, '{holding, lingering}')
        ORDER BY expires, place LIMIT 1;
        WITH ahead AS NOT MATERIALIZED (
            SELECT * FROM {table_leases} WHERE name = lock_name AND state = 'waiting' AND place >= floor
                AND owner <> caller AND place < coalesce(own.place, 1::bigint << 62))
        SELECT E'\\x02' -- Blocked
            || coalesce(other.label, (SELECT label FROM ahead ORDER BY place LIMIT 1), int4send(0))
            || {table_bytes}(coalesce((SELECT expires FROM ahead ORDER BY place DESC LIMIT 1),
                other.expires, now + max_waiter_ttl) - now)
        INTO outcome;
    WHEN operation = 'break' AND own.state IS NOT NULL THEN
        UPDATE {table_leases}
        SET state = 'removed', detail = substr(encoded, 2), expires = now + length, is_woken = false
        WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation = 'release' AND own.state = 'holding' AND ttl > 0 THEN
        UPDATE {table_leases} SET state = 'lingering', detail = '', expires = now + ttl, length = ttl
        WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation = 'release' AND own.state IN ('holding', 'waiting') THEN
        DELETE FROM {table_leases} WHERE owner = caller AND (name = lock_name) IS TRUE;
    WHEN operation <> 'release' AND own.state = 'removed' THEN
        outcome := E'\\x06' || own.detail; -- Broken
    WHEN own.state = 'holding' AND own.is_woken THEN
        outcome := E'\\x05'; -- Recalled
    WHEN own.state = 'holding' AND (operation = 'acquire' OR own.detail = substr(encoded, 2, 8)) THEN
        UPDATE {table_leases} SET expires = now + ttl, length = ttl
        WHERE owner = caller AND (name = lock_name) IS TRUE;
        outcome := E'\\x01' || own.detail; -- Granted
    ELSE
        outcome := E'\\x04'; -- NotHeld
    END CASE;

    -- 5. Hand the lock to a recent waiter, unless it asks for a read lease (mode 3).
    IF operation <> 'acquire' OR successor = caller THEN
        successor := CASE WHEN live.has_waiters THEN {table_next}(lock_name, floor) END;
    END IF;
    IF operation = 'release' AND successor IS NOT NULL THEN
        UPDATE {table_leases}
        SET state = 'holding', detail = {table_bytes}(nextval({table_tokens}::regclass)),
            since = now, expires = now + length, is_woken = false
        WHERE owner = successor AND (name = lock_name) IS TRUE
            AND now - since <= max_handover_age AND length <> max_waiter_ttl AND mode <> E'\\x03'
        RETURNING * INTO other;
        IF FOUND THEN
            PERFORM {table_notify}(successor, CASE WHEN tells_token THEN {table_number}(other.detail, 1, 8) END);
            -- An exclusive holder (mode 1) admits no further waiter.
            successor := CASE WHEN other.mode <> E'\\x01' THEN {table_next}(lock_name, floor) END;
        END IF;
    END IF;

    -- 6. Wake the next holder, broken leases, and read leases (mode 3) that block a waiter.
    IF successor IS NOT NULL OR operation = 'break' OR live.may_wake THEN
        FOR other IN SELECT * FROM {table_scan}(lock_name, floor)
            WHERE NOT is_woken AND (owner = successor OR state = 'removed'
                OR state = 'holding' AND mode = E'\\x03' AND successor IS NULL
                    AND (is_awaited OR EXISTS (SELECT FROM {table_scan}(lock_name, floor, '{waiting}'))))
        LOOP
            UPDATE {table_leases} SET is_woken = true
            WHERE owner = other.owner AND (name = lock_name) IS TRUE;
            PERFORM {table_notify}(other.owner, NULL);
        END LOOP;
    END IF;

    -- 7. Show one lease to clients that only read the row; the scan begins with the holders. An
    -- expired lease follows it. Any other request removes that one, so it writes and meets the
    -- trigger. A free lock keeps its row until a sweep, because an insert passes all earlier versions.
    -- An exclusive holder is the only one, so an earlier step may have read it.
    IF (other.state = 'holding' AND other.mode = E'\\x01') IS NOT TRUE THEN
        SELECT * INTO other FROM {table_scan}(lock_name, floor) LIMIT 1;
    END IF;
    IF other.state IS NOT NULL THEN
        shown := {table_record}(2, {table_encode}(other));
    ELSE
        shown := {table_record}(1, '');
    END IF;
    -- Also if the value is the same: above READ COMMITTED, the trigger would export the leases
    -- of an earlier snapshot, unless this update makes its statement fail.
    UPDATE {table} SET version = 0, value = shown || {table_floor}(floor)
    WHERE ctid = head.ctid AND name = lock_name RETURNING version INTO STRICT head.version;
    RETURN outcome;
END $$;
