-- Locks the topic until the commit, and then reads the clock. Numbers follow the clock in
-- microseconds, so that they still grow after a restore.
INSERT INTO `{table}_topics` (topic) VALUES (@_topic) ON DUPLICATE KEY UPDATE topic = topic;
-- A user with all rights may write on a former primary or a replica. Outside of a stored routine,
-- only an invalid value can make a script fail under a condition (1231).
SET sql_safe_updates = if(concat(@@read_only) IN ('0', 'OFF'), 'OFF', 'read_only');
SELECT utc_timestamp(6), timestampdiff(MICROSECOND, utc_timestamp(6), changed_at),
    greatest(last_number, timestampdiff(MICROSECOND, '1970-01-01', utc_timestamp(6)))
INTO @_now, @_step, @_last FROM `{table}_topics` WHERE topic = @_topic;
UPDATE `{table}_topics` SET changed_at = @_now WHERE topic = @_topic;
-- After a backward step of the clock, all keys would wait for the length of the step.
UPDATE `{table}_keys` SET due_at = due_at - INTERVAL @_step MICROSECOND WHERE topic = @_topic AND @_step > 0;
