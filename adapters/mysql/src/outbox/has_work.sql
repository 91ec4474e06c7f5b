-- Returns a row if a request without settlements must lock the topic. An idle relay writes nothing.
SELECT 1 FROM DUAL WHERE EXISTS (SELECT 1 FROM `{table}` WHERE topic = @_topic)
    OR EXISTS (SELECT 1 FROM `{table}_keys` FORCE INDEX (due) WHERE {own} AND is_suspect IN (0, 1) AND due_at <= utc_timestamp(6))
    OR NOT EXISTS (SELECT 1 FROM `{table}_subscriptions` WHERE {own})
    OR EXISTS (SELECT 1 FROM `{table}_topics` WHERE topic = @_topic AND changed_at > utc_timestamp(6))
    OR {not_durable} IS NOT NULL
    -- A former primary looks idle. The write fails there, which closes the connection.
    OR concat(@@read_only) NOT IN ('0', 'OFF') OR @@innodb_read_only;
