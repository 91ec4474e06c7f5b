-- The end of a query for the tables of locks that are named `wanted.name`, and to which the default
-- search_path leads some role. The oldest comes first. The restore of a dump draws new OIDs in the
-- order of the schemas, so `install.sql` marks that table.
pg_class WHERE relname = wanted.name AND relkind = 'r'
    AND ARRAY(SELECT attname::text FROM pg_attribute WHERE attrelid = pg_class.oid) @> '{name, version, value}'
    AND relnamespace IN (
        SELECT space.oid FROM pg_namespace AS space LEFT JOIN pg_roles AS namesake ON rolname = nspname
        WHERE nspname = 'public' OR rolname IS NOT NULL AND NOT EXISTS (
            SELECT FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase, unnest(setconfig) AS setting
            WHERE setrole = namesake.oid AND coalesce(datname = current_database(), true)
                AND setting LIKE 'search_path=%' AND replace(setting, ' ', '') || ',' NOT LIKE 'search_path="$user",public,%'))
ORDER BY (SELECT obj_description(oid, 'pg_trigger') FROM pg_trigger WHERE tgrelid = pg_class.oid AND tgname = 'synod_export'), oid
