-- Written by commit 0d6dc23b. Never record this file again: users cannot either.
-- This is MariaDB 10.11's `mariadb-dump --compact --hex-blob`. Its first line, which is for the shell, is replaced by
-- the sql_mode that a dump without --compact sets.
--
-- With `SET timestamp` at 2020-01-01, so that pauses are over:
--   outbox   Key "a" has the message "failed" in its queue, and "unfetched" that no relay has seen. Key "b" has the dead
--            letter "dead", which stops the message "stopped". Each has the header "origin: released".
--            The topic "orders" has the subscriptions "audit" and "default". Only the latter has sent "shared" of key "a".
--            Each of the three keys has left a row in `synod_outbox_locks`.
--   inbox    The consumer "billing" has recorded "seen".
--   barrier  The action "done" has recorded "receipt". "undone" was compensated without an action.
-- One XA connection has committed two branches and rolled back a third. Their receipts count from 0x3c82727764affa0b << 64.
SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO';
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_inbox` (
  `consumer` varbinary(100) NOT NULL,
  `id` varbinary(512) NOT NULL,
  `arrivals` bigint(20) NOT NULL DEFAULT 1,
  `received_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`consumer`,`id`),
  KEY `age` (`consumer`,`received_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci COMMENT='synod inbox 1';
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_inbox` VALUES
(0x62696C6C696E67,0x7365656E,1,'2020-01-01 00:00:00.000000');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox` (
  `position` bigint(20) NOT NULL AUTO_INCREMENT,
  `added_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  `id` binary(16) NOT NULL DEFAULT unhex(replace(uuid(),'-','')),
  `topic` varbinary(101) NOT NULL DEFAULT 'default',
  `key` varchar(513) NOT NULL,
  `headers` blob DEFAULT NULL,
  `payload` mediumblob NOT NULL,
  `size` int(11) GENERATED ALWAYS AS (octet_length(`payload`)) STORED,
  PRIMARY KEY (`topic`,`position`),
  KEY `position` (`position`),
  CONSTRAINT `CONSTRAINT_1` CHECK (octet_length(`topic`) <= 100 and octet_length(`key`) between 1 and 512 and octet_length(`payload`) <= 1048576)
) ENGINE=InnoDB AUTO_INCREMENT=6 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci COMMENT='synod outbox 1';
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox` VALUES
(4,'2020-01-01 00:00:00.000000',0xF6A85B40CD56A1234B25E068DC36A27B,0x64656661756C74,'a',0x6F726967696E3A2072656C65617365640A,0x756E66657463686564,9);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_dead` (
  `topic` varbinary(100) NOT NULL,
  `subscription` varbinary(100) NOT NULL,
  `key` varbinary(512) DEFAULT NULL,
  `number` bigint(20) NOT NULL,
  `added_at` datetime(6) DEFAULT NULL,
  `id` binary(16) DEFAULT NULL,
  `headers` blob DEFAULT NULL,
  `payload` mediumblob DEFAULT NULL,
  `size` int(11) DEFAULT NULL,
  `failed_at` datetime(6) DEFAULT NULL,
  `failures` bigint(20) DEFAULT NULL,
  `reason` blob DEFAULT NULL,
  `stops_key` tinyint(1) DEFAULT NULL,
  PRIMARY KEY (`topic`,`subscription`,`number`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_dead` VALUES
(0x64656661756C74,0x64656661756C74,0x62,1577836800000001,'2020-01-01 00:00:00.000000',0xC03B57E6AC6ADE5F30DC15FD20CE2FC8,0x6F726967696E3A2072656C65617365640A,0x64656164,4,'2020-01-01 00:00:00.000000',1,0x72656675736564,1);
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `synod_outbox_failures` AS SELECT
 NULL AS `topic`,
 NULL AS `subscription`,
 NULL AS `key`,
 NULL AS `is_dead_letter`,
 NULL AS `number`,
 NULL AS `id`,
 NULL AS `attempts`,
 NULL AS `reason`,
 NULL AS `failed_at`,
 NULL AS `stops_key` */;
SET character_set_client = @saved_cs_client;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_keys` (
  `topic` varbinary(100) NOT NULL,
  `subscription` varbinary(100) NOT NULL,
  `key` varbinary(512) NOT NULL,
  `due_at` datetime(6) DEFAULT NULL,
  `token` bigint(20) unsigned DEFAULT NULL,
  `failures` bigint(20) NOT NULL DEFAULT 0,
  `reason` blob DEFAULT NULL,
  `expiries` bigint(20) NOT NULL DEFAULT 0,
  `singles` int(11) NOT NULL DEFAULT 0,
  `is_suspect` tinyint(1) GENERATED ALWAYS AS (`expiries` + (`token` is not null) >= 2) STORED,
  PRIMARY KEY (`topic`,`subscription`,`key`),
  KEY `due` (`topic`,`subscription`,`is_suspect`,`due_at`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_keys` VALUES
(0x64656661756C74,0x64656661756C74,0x61,'2020-01-01 01:00:00.000000',NULL,1,0x6E6F2062726F6B6572,0,0,0),
(0x64656661756C74,0x64656661756C74,0x62,NULL,NULL,0,NULL,0,0,0),
(0x6F7264657273,0x6175646974,0x61,'2020-01-01 00:00:00.000000',NULL,0,NULL,0,0,0);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_locks` (
  `slot` int(11) NOT NULL,
  PRIMARY KEY (`slot`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_locks` VALUES
(337925),
(817599),
(915165);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_queue` (
  `topic` varbinary(100) NOT NULL,
  `subscription` varbinary(100) NOT NULL,
  `key` varbinary(512) NOT NULL,
  `number` bigint(20) NOT NULL,
  `added_at` datetime(6) DEFAULT NULL,
  `id` binary(16) DEFAULT NULL,
  `headers` blob DEFAULT NULL,
  `payload` mediumblob DEFAULT NULL,
  `size` int(11) DEFAULT NULL,
  PRIMARY KEY (`topic`,`subscription`,`key`,`number`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_queue` VALUES
(0x64656661756C74,0x64656661756C74,0x61,1577836800000003,'2020-01-01 00:00:00.000000',0x298EFF6F74089BB3E290C90AF261F141,0x6F726967696E3A2072656C65617365640A,0x6661696C6564,6),
(0x64656661756C74,0x64656661756C74,0x62,1577836800000002,'2020-01-01 00:00:00.000000',0x56D2BFAE399E1B05B669AC60BBCB46D6,0x6F726967696E3A2072656C65617365640A,0x73746F70706564,7),
(0x6F7264657273,0x6175646974,0x61,1577836800000001,'2020-01-01 00:00:00.000000',0xC8E1ECFCCF7836186E38AB66213285F1,0x6F726967696E3A2072656C65617365640A,0x736861726564,6);
SET @saved_cs_client     = @@character_set_client;
SET character_set_client = utf8mb4;
/*!50001 CREATE VIEW `synod_outbox_status` AS SELECT
 NULL AS `topic`,
 NULL AS `subscription`,
 NULL AS `backlog`,
 NULL AS `oldest_age`,
 NULL AS `claimed_keys`,
 NULL AS `failing_keys`,
 NULL AS `worst_key`,
 NULL AS `worst_reason`,
 NULL AS `stopped_keys`,
 NULL AS `dead_letters` */;
SET character_set_client = @saved_cs_client;
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_subscriptions` (
  `topic` varbinary(100) NOT NULL,
  `subscription` varbinary(100) NOT NULL,
  PRIMARY KEY (`topic`,`subscription`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_subscriptions` VALUES
(0x64656661756C74,0x64656661756C74),
(0x6F7264657273,0x6175646974),
(0x6F7264657273,0x64656661756C74);
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_outbox_topics` (
  `topic` varbinary(100) NOT NULL,
  `last_number` bigint(20) NOT NULL DEFAULT 0,
  `changed_at` datetime(6) DEFAULT NULL,
  PRIMARY KEY (`topic`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_outbox_topics` VALUES
(0x64656661756C74,1577836800000003,'2020-01-01 00:00:00.000000'),
(0x6F7264657273,1577836800000001,'2020-01-01 00:00:00.000000');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_saga_barriers` (
  `key` varbinary(512) NOT NULL,
  `state` varchar(11) NOT NULL,
  `previous` varchar(11) NOT NULL DEFAULT 'absent',
  `result` mediumblob DEFAULT NULL,
  `created_at` datetime(6) NOT NULL DEFAULT utc_timestamp(6),
  PRIMARY KEY (`key`),
  KEY `age` (`created_at`)
) ENGINE=InnoDB DEFAULT CHARSET=ascii COLLATE=ascii_general_ci COMMENT='synod barrier 1';
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_saga_barriers` VALUES
(0x646F6E65,'done','absent',0x72656365697074,'2020-01-01 00:00:00.000000'),
(0x756E646F6E65,'compensated','absent',NULL,'2020-01-01 00:00:00.000000');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `synod_xa_commits` (
  `id` bigint(20) unsigned NOT NULL,
  `value` bigint(20) unsigned NOT NULL,
  `used_at` datetime NOT NULL DEFAULT current_timestamp() ON UPDATE current_timestamp(),
  PRIMARY KEY (`id`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_general_ci;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `synod_xa_commits` VALUES
(4360173246363990539,1,'2027-01-10 05:47:15');
/*!50001 DROP VIEW IF EXISTS `synod_outbox_failures`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`127.0.0.1` SQL SECURITY INVOKER */
/*!50001 VIEW `synod_outbox_failures` AS select convert(`failures`.`topic` using utf8mb4) collate utf8mb4_bin AS `topic`,convert(`failures`.`subscription` using utf8mb4) collate utf8mb4_bin AS `subscription`,convert(`failures`.`key` using utf8mb4) collate utf8mb4_bin AS `key`,`failures`.`number` is not null AS `is_dead_letter`,`failures`.`number` AS `number`,lcase(insert(insert(insert(insert(hex(`failures`.`id`),21,0,'-'),17,0,'-'),13,0,'-'),9,0,'-')) AS `id`,`failures`.`attempts` AS `attempts`,coalesce(convert(`failures`.`reason` using utf8mb4),'a claim has expired') AS `reason`,`failures`.`failed_at` AS `failed_at`,`failures`.`stops_key` AS `stops_key` from (select `synod_outbox_dead`.`topic` AS `topic`,`synod_outbox_dead`.`subscription` AS `subscription`,`synod_outbox_dead`.`key` AS `key`,`synod_outbox_dead`.`number` AS `number`,`synod_outbox_dead`.`id` AS `id`,`synod_outbox_dead`.`failures` AS `attempts`,`synod_outbox_dead`.`reason` AS `reason`,`synod_outbox_dead`.`failed_at` AS `failed_at`,`synod_outbox_dead`.`stops_key` AS `stops_key` from `synod_outbox_dead` union all select `synod_outbox_keys`.`topic` AS `topic`,`synod_outbox_keys`.`subscription` AS `subscription`,`synod_outbox_keys`.`key` AS `key`,NULL AS `NULL`,NULL AS `NULL`,`synod_outbox_keys`.`failures` + `synod_outbox_keys`.`expiries` AS `failures + expiries`,`synod_outbox_keys`.`reason` AS `reason`,NULL AS `NULL`,1 AS `stops_key` from `synod_outbox_keys` where `synod_outbox_keys`.`failures` + `synod_outbox_keys`.`expiries` > 0) `failures` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
/*!50001 DROP VIEW IF EXISTS `synod_outbox_status`*/;
/*!50001 SET @saved_cs_client          = @@character_set_client */;
/*!50001 SET @saved_cs_results         = @@character_set_results */;
/*!50001 SET @saved_col_connection     = @@collation_connection */;
/*!50001 SET character_set_client      = utf8mb4 */;
/*!50001 SET character_set_results     = utf8mb4 */;
/*!50001 SET collation_connection      = utf8mb4_general_ci */;
/*!50001 CREATE ALGORITHM=UNDEFINED */
/*!50013 DEFINER=`root`@`127.0.0.1` SQL SECURITY INVOKER */
/*!50001 VIEW `synod_outbox_status` AS select convert(`parts`.`topic` using utf8mb4) collate utf8mb4_bin AS `topic`,convert(`parts`.`subscription` using utf8mb4) collate utf8mb4_bin AS `subscription`,sum(`parts`.`unsent`) AS `backlog`,timestampdiff(MICROSECOND,min(`parts`.`added_at`),utc_timestamp(6)) * 0.000001 AS `oldest_age`,sum(`parts`.`claimed`) AS `claimed_keys`,sum(`parts`.`failing`) AS `failing_keys`,(select convert(`k`.`key` using utf8mb4) from `synod_outbox_keys` `k` where `k`.`topic` = `parts`.`topic` and `k`.`subscription` = `parts`.`subscription` and `k`.`failures` > 0 order by `k`.`failures` desc,`k`.`key` desc limit 1) AS `worst_key`,(select convert(`k`.`reason` using utf8mb4) from `synod_outbox_keys` `k` where `k`.`topic` = `parts`.`topic` and `k`.`subscription` = `parts`.`subscription` and `k`.`failures` > 0 order by `k`.`failures` desc,`k`.`key` desc limit 1) AS `worst_reason`,sum(`parts`.`stopped`) AS `stopped_keys`,sum(`parts`.`dead`) AS `dead_letters` from (select `synod_outbox_subscriptions`.`topic` AS `topic`,`synod_outbox_subscriptions`.`subscription` AS `subscription`,0 AS `unsent`,NULL AS `added_at`,0 AS `claimed`,0 AS `failing`,0 AS `stopped`,0 AS `dead` from `synod_outbox_subscriptions` union all select `synod_outbox`.`topic` AS `topic`,coalesce(`synod_outbox_subscriptions`.`subscription`,'default') AS `coalesce(subscription, 'default')`,count(0) AS `count(*)`,min(`synod_outbox`.`added_at`) AS `min(added_at)`,0 AS `0`,0 AS `0`,0 AS `0`,0 AS `0` from (`synod_outbox` left join `synod_outbox_subscriptions` on(`synod_outbox`.`topic` = `synod_outbox_subscriptions`.`topic`)) group by `synod_outbox`.`topic`,`synod_outbox_subscriptions`.`subscription` union all select `synod_outbox_queue`.`topic` AS `topic`,`synod_outbox_queue`.`subscription` AS `subscription`,count(0) AS `count(*)`,min(`synod_outbox_queue`.`added_at`) AS `min(added_at)`,0 AS `0`,0 AS `0`,0 AS `0`,0 AS `0` from `synod_outbox_queue` group by `synod_outbox_queue`.`topic`,`synod_outbox_queue`.`subscription` union all select `synod_outbox_keys`.`topic` AS `topic`,`synod_outbox_keys`.`subscription` AS `subscription`,0 AS `0`,NULL AS `NULL`,sum(`synod_outbox_keys`.`token` is not null and `synod_outbox_keys`.`due_at` > utc_timestamp(6)) AS `sum(token IS NOT NULL AND due_at > utc_timestamp(6))`,count(`synod_outbox_keys`.`reason`) AS `count(reason)`,sum(`synod_outbox_keys`.`due_at` is null) AS `sum(due_at IS NULL)`,0 AS `0` from `synod_outbox_keys` group by `synod_outbox_keys`.`topic`,`synod_outbox_keys`.`subscription` union all select `synod_outbox_dead`.`topic` AS `topic`,`synod_outbox_dead`.`subscription` AS `subscription`,0 AS `0`,NULL AS `NULL`,0 AS `0`,0 AS `0`,0 AS `0`,count(0) AS `count(*)` from `synod_outbox_dead` group by `synod_outbox_dead`.`topic`,`synod_outbox_dead`.`subscription`) `parts` group by `parts`.`topic`,`parts`.`subscription` */;
/*!50001 SET character_set_client      = @saved_cs_client */;
/*!50001 SET character_set_results     = @saved_cs_results */;
/*!50001 SET collation_connection      = @saved_col_connection */;
