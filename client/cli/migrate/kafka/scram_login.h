/* Logs in with SCRAM on behalf of librdkafka before 2.6.1, whose final message Kafka 4 rejects.
 * This module can be deleted with the support for Debian 12.
 *
 * librdkafka is configured without SASL, and still connects, runs TLS and verifies the broker. When it
 * reports that a connection is up, and before it sends a request there, this module logs in on that
 * connection. */
#ifndef CLI_MIGRATE_KAFKA_SCRAM_LOGIN_H
#define CLI_MIGRATE_KAFKA_SCRAM_LOGIN_H

#include "client/cli/migrate/kafka/connection.h"

/* Takes over the login if `conf`, which must be complete, selects SCRAM and the library has the defect.
 * Otherwise it changes nothing. A login that fails is reported with kafka_note_failure, and librdkafka
 * connects again. */
bool scram_login_install(struct kafka_connection *c, rd_kafka_conf_t *conf, struct kafka_error *e);
/* Releases what scram_login_install has allocated. librdkafka's threads must have ended. */
void scram_login_uninstall(struct kafka_connection *c);
/* Returns true in a thread of librdkafka whose connection was shut down because its login failed. */
bool scram_login_has_failed(void);

#endif
