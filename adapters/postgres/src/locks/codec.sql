-- The bytes of synod-lock's codec. Its integers are little-endian, and its times are nanoseconds.
-- The modes are 1 (exclusive), 2 (shared), 3 (read lease), and 4 (permit) with its limit.
-- A constant with E means the same under each value of standard_conforming_strings.

-- Reversing the hex digits also swaps the halves of each byte, so those are swapped beforehand.
CREATE OR REPLACE FUNCTION {table_bytes}(number bigint) RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    low CONSTANT bigint := x'0f0f0f0f0f0f0f0f'::bigint;
BEGIN
    RETURN decode(reverse(encode(int8send(((number & low) << 4) | ((number >> 4) & low)), 'hex')), 'hex');
END $$;

-- Returns the integer of `size` bytes at the position `start`. Missing bytes count as zeros.
CREATE OR REPLACE FUNCTION {table_number}(bytes bytea, start integer, size integer)
RETURNS bigint LANGUAGE plpgsql STABLE AS $$
DECLARE
    reversed bigint := ('x' || encode(substr(bytes, start, size), 'hex'))::bit(64)::bigint;
BEGIN
    RETURN ('x' || encode({table_bytes}(reversed), 'hex'))::bit(64)::bigint;
END $$;

-- Returns the text at the position `start`, with its length in front.
CREATE OR REPLACE FUNCTION {table_text}(bytes bytea, start integer) RETURNS bytea LANGUAGE sql STABLE AS
$$ SELECT substr(bytes, start, 4 + {table_number}(bytes, start, 2)::integer) $$;

-- Returns the mode at the position `start`.
CREATE OR REPLACE FUNCTION {table_mode}(bytes bytea, start integer) RETURNS bytea LANGUAGE sql STABLE AS
$$ SELECT substr(bytes, start, CASE substr(bytes, start, 1) WHEN E'\\x04' THEN 5 ELSE 1 END) $$;

-- Returns the items with their number in front.
CREATE OR REPLACE FUNCTION {table_list}(count bigint, items bytea) RETURNS bytea LANGUAGE sql STABLE AS
$$ SELECT substr({table_bytes}(count), 1, 4) || coalesce(items, '') $$;

-- Returns the fields with which both a `Lease` and a `LeaseInfo` begin, and two times.
CREATE OR REPLACE FUNCTION {table_encode}(lease {table_leases}, first bigint, second bigint)
RETURNS bytea LANGUAGE plpgsql STABLE AS $$
DECLARE
    tag integer := array_position(ARRAY['waiting', 'holding', 'lingering', 'removed'], lease.state);
BEGIN
    RETURN lease.owner || lease.label || lease.mode || substr(int4send(tag), 4) || lease.detail
        || {table_bytes}(first) || {table_bytes}(second);
END $$;

-- Returns a `Lease`. Its version is zero, because it matters only on stores without a clock.
CREATE OR REPLACE FUNCTION {table_encode}(lease {table_leases}) RETURNS bytea LANGUAGE sql STABLE AS $$
    SELECT {table_encode}(lease, lease.since, lease.expires)
        || {table_bytes}(lease.length) || int8send(0) || boolsend(lease.is_woken)
$$;

-- Returns an expired `Lease` with the floor as its version. It is exclusive (1) and lingering (3),
-- and its other fields are zero.
CREATE OR REPLACE FUNCTION {table_floor}(floor bigint) RETURNS bytea LANGUAGE sql STABLE AS
$$ SELECT decode(repeat('00', 36) || '0103' || repeat('00', 24), 'hex') || {table_bytes}(floor) || E'\\x00' $$;

-- Returns the record of a `LockState`, which begins with its format.
CREATE OR REPLACE FUNCTION {table_record}(count bigint, leases bytea) RETURNS bytea LANGUAGE sql STABLE AS
$$ SELECT E'\\x01' || {table_list}(count, leases) $$;

-- Returns the leases of such a record, or null for any other record, such as one of ids or XA.
CREATE OR REPLACE FUNCTION {table_decode}(lock_name bytea, record bytea)
RETURNS {table_leases}[] LANGUAGE plpgsql STABLE AS $$
DECLARE
    leases {table_leases}[] := '{}';
    rest bytea := substr(record, 6);
    label bytea;
    mode bytea;
    owner bytea;
    state text;
    detail bytea;
BEGIN
    WHILE rest <> '' LOOP
        owner := substr(rest, 1, 32);
        label := {table_text}(rest, 33);
        mode := {table_mode}(rest, 33 + length(label));
        rest := substr(rest, 33 + length(label || mode));
        state := (ARRAY['waiting', 'holding', 'lingering', 'removed'])[{table_number}(rest, 1, 1)];
        detail := CASE state WHEN 'holding' THEN substr(rest, 2, 8)
            WHEN 'removed' THEN {table_text}(rest, 2) ELSE '' END;
        -- Three times, the version and `is_woken` follow.
        rest := substr(rest, 2 + length(detail));
        IF state IS NULL OR length(rest) < 33 THEN
            RETURN NULL;
        END IF;
        leases := leases || (lock_name, owner, cardinality(leases), label, mode, state, detail,
            {table_number}(rest, 1, 8), {table_number}(rest, 9, 8), {table_number}(rest, 17, 8),
            get_byte(rest, 32) = 1, false)::{table_leases};
        rest := substr(rest, 34);
    END LOOP;
    RETURN CASE WHEN substr(record, 1, 5) = {table_record}(cardinality(leases), '') THEN leases END;
END $$;
