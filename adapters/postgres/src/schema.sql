BEGIN
-- Concurrent creations would fail in spite of IF NOT EXISTS. The key is "synod" in ASCII.
PERFORM pg_advisory_xact_lock(495958519652);

-- Names are bytes, so neither the encoding nor the collation of the database matters.
-- Never delete a row: its version is the source of the lock's tokens.
-- A lock without a row starts from the row with the empty name, if there is one.
CREATE TABLE IF NOT EXISTS {locks} (
    name bytea PRIMARY KEY,
    version bigint NOT NULL CHECK (version >= 0),
    value bytea NOT NULL
) WITH (fillfactor = 50);

CREATE TABLE IF NOT EXISTS {fences} (
    name bytea PRIMARY KEY,
    any_token bigint NOT NULL,
    exclusive_token bigint NOT NULL
) WITH (fillfactor = 50);

CREATE OR REPLACE FUNCTION {fences}(lock_name bytea, token bigint, is_exclusive boolean)
RETURNS bytea LANGUAGE plpgsql AS {check};
END
