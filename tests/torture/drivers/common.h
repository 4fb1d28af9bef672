/* The code that the drivers for librdkafka share. */
#ifndef TESTS_TORTURE_DRIVERS_COMMON_H
#define TESTS_TORTURE_DRIVERS_COMMON_H

#include <librdkafka/rdkafka.h>
#include <stdbool.h>

enum { LINE_SIZE = 1024 };

struct target {
    const char *bootstrap;
    const char *ca_file, *user; /* NULL for an open cluster. */
    char password[LINE_SIZE];
};

/* `login` is the NULL-terminated rest of the arguments: nothing, or CA_FILE USER PASSWORD_FILE. */
struct target parse_target(const char *bootstrap, char *const *login);

/* Reports an error event and exits. */
_Noreturn void die(const char *what, const char *why);
/* Returns true if the error must fail the test. */
bool is_fatal(int error, const char *reason);
/* Returns true if a newer producer or a transaction timeout has ended this producer's epoch. */
bool is_fenced(rd_kafka_t *client);

void configure(rd_kafka_conf_t *conf, const char *name, const char *value);
/* Takes ownership of `conf`. */
rd_kafka_t *create_client(rd_kafka_type_t type, rd_kafka_conf_t *conf, const struct target *target);

#endif
