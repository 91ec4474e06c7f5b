-- A lock has one of two forms:
--
--   form     row of the lock                     decided by
--   rows     version 0; swept if it is free      the procedure, on the table of leases
--   record   a greater version, and all leases   the client, by a read and a conditional write
--
-- The procedure imports a record. The trigger exports the rows for a client that writes records:
-- one without the rights for the procedure, or a wrapper of the store.
-- No version and no token exceeds the sequence, so the tokens rise in both directions.
CREATE SEQUENCE IF NOT EXISTS {table_tokens};

-- A row with the empty owner keeps the lock in the form of a record until it expires.
CREATE TABLE IF NOT EXISTS {table_leases} (
    name bytea,
    owner bytea, -- Encoded, as are the label, the mode and the detail.
    place bigint, -- The order of arrival.
    label bytea,
    mode bytea,
    state text COLLATE "C", -- waiting, holding, lingering, or removed by a break.
    detail bytea, -- The token, or the reason of the break.
    since bigint, -- In nanoseconds, as are the next two.
    expires bigint,
    length bigint,
    is_woken boolean DEFAULT false,
    is_imported boolean DEFAULT false, -- Only for the routines of 0.2.0, which its `create` installs.
    PRIMARY KEY (owner, name),
    UNIQUE (name, state, place) -- This index finds the holders, and both ends of a queue.
) WITH (fillfactor = 50);

{functions}

-- Runs before each conditional write. It fails the write unless the lock has the form of a record,
-- and gives it that form, so that the client's next read finds all leases. A write that is based on
-- a deleted or imported record therefore never succeeds. The writer needs no further rights.
CREATE OR REPLACE FUNCTION {table_export}() RETURNS trigger LANGUAGE plpgsql
SECURITY DEFINER SET search_path FROM CURRENT AS $$
DECLARE
    grace CONSTANT bigint := 10e9;
BEGIN
    -- A write raises its version by one. Only `mark.sql` outruns the sequence.
    PERFORM setval({table_tokens}::regclass, NEW.version)
    WHERE nextval({table_tokens}::regclass) < NEW.version;
    PERFORM FROM {table} WHERE name = NEW.name AND version > 0 FOR UPDATE;
    IF FOUND OR {table_decode}(NEW.name, NEW.value) IS NULL THEN
        RETURN NEW;
    -- This writer asks the procedure again. If it exported, the late writes of such clients would
    -- keep a busy lock in the form of a record forever.
    ELSIF current_setting('synod.calls_procedure', true) = 'true' THEN
        RETURN NULL;
    END IF;

    INSERT INTO {table} VALUES (NEW.name, 0, '') ON CONFLICT (name) DO UPDATE SET version = 0 WHERE false;
    WITH leases AS (
        DELETE FROM {table_leases} AS lease WHERE name = NEW.name
        RETURNING owner, place, {table_encode}(lease) AS bytes)
    UPDATE {table} SET version = nextval({table_tokens}::regclass), value = (
        SELECT {table_record}(count(*), string_agg(bytes, '' ORDER BY place)) FROM leases WHERE owner <> '')
    WHERE name = NEW.name AND version = 0;
    -- Without this time, faster clients would import the record before the writer has read it.
    INSERT INTO {table_leases} (name, owner, expires, length)
    VALUES (NEW.name, '', {table_now}() + grace, grace);
    RETURN NULL;
END $$;

-- Any role could otherwise set the sequence, by a trigger on a table of its own.
REVOKE ALL ON FUNCTION {table_export}() FROM PUBLIC;

IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = {table}::regclass AND tgname = 'synod_export') THEN
    CREATE TRIGGER synod_export BEFORE INSERT ON {table}
    FOR EACH ROW WHEN (NEW.version > 0) EXECUTE FUNCTION {table_export}();
    -- The margin covers the writes that the snapshot of a migration above READ COMMITTED lacks.
    PERFORM setval({table_tokens}::regclass,
        greatest(max(version) + 1000000, nextval({table_tokens}::regclass))) FROM {table};
END IF;

IF {table}::regclass = (
    SELECT oid FROM (SELECT relname FROM pg_class WHERE oid = {table}::regclass) AS wanted (name),
    {namesakes} LIMIT 1)
THEN
    COMMENT ON TRIGGER synod_export ON {table} IS 'synod: the oldest table of this name';
END IF;
