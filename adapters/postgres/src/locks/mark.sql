DECLARE
    now bigint;
    has_trigger boolean := EXISTS (SELECT FROM pg_trigger WHERE tgrelid = {table_name}::regclass AND tgname = 'synod_export');
BEGIN
    -- Two clients must not set the sequence at once. The key follows that of `schema.sql`.
    SET LOCAL lock_timeout = '1s';
    PERFORM pg_advisory_xact_lock(495958519653) WHERE {guard};
    -- A client that has lost the race locks no row. It would flush its commit while the others wait,
    -- and above READ COMMITTED, each further winner would fail it again.
    PERFORM FROM {table} WHERE name = {key} AND value = {stored} FOR UPDATE;
    IF coalesce((SELECT value FROM {table} WHERE name = {key}), '') <> {stored} THEN
        RETURN;
    END IF;
    now := {clock};
    -- A restore creates the trigger long after the table's key. Until then, nothing raises the tokens.
    IF {raises} AND NOT has_trigger AND EXISTS (SELECT FROM pg_class AS locks JOIN pg_class AS tokens USING (relnamespace)
        WHERE locks.oid = {table_name}::regclass AND tokens.relname = locks.relname || '_tokens' AND tokens.relkind = 'S')
    THEN
        RAISE 'the table of locks lacks its trigger synod_export: wait for the end of the restore, or run LockTables::create';
    END IF;

    -- A start from a snapshot of the disk looks like a crash, so each start raises the tokens. The
    -- trigger raises the sequence to the version of each row that an INSERT offers.
    INSERT INTO {table} VALUES ({key}, CASE WHEN {raises} THEN now ELSE 0 END, '') ON CONFLICT (name) DO NOTHING;
    UPDATE {table} SET version = 0, value = {value} WHERE name = {key};
    -- The version of a lock's record is its token. Its value begins with a format and a count.
    UPDATE {table} SET version = now WHERE {raises} AND version BETWEEN 1 AND now AND name NOT LIKE 'xa/%'
        AND (value = '' OR encode(substr(value, 1, 5), 'hex') LIKE '01____0000');
    -- Without the trigger, an absent record starts from the row with the empty name.
    INSERT INTO {table} SELECT '', now, '' WHERE {is_loss} AND NOT has_trigger ON CONFLICT (name) DO NOTHING;
END
