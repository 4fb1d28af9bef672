/* Defines the parsed form of the named options that flotilla.h documents. Every producer and consumer has a
 * copy of struct client_settings. The options for TLS and login are in struct client_security instead, so the
 * password is not copied with them. */
#ifndef CLIENT_CORE_BASE_OPTIONS_H
#define CLIENT_CORE_BASE_OPTIONS_H

#include "client/include/flotilla.h"
#include <stdbool.h>

enum {
    OPTION_TEXT_SIZE = 256,
    OPTION_PATH_SIZE = 1024,
    OPTION_PASSWORD_SIZE = 1025,
    OPTION_FILTER_SIZE = 1025
};
enum { ACKS_OPTION_ALL, ACKS_OPTION_LEADER, ACKS_OPTION_NONE }; /* Values of `acks`. */
enum { RESET_EARLIEST, RESET_LATEST, RESET_ERROR };             /* Values of `reset`. */
enum { AT_LEAST_ONCE, AT_MOST_ONCE, EXACTLY_ONCE };             /* Values of `processing`. */
enum { DELIVER_FROM_POLL, DELIVER_FROM_IO };                    /* Values of `delivery_thread`. */

struct client_settings {
    char client_id[OPTION_TEXT_SIZE];
    char cluster_id[OPTION_TEXT_SIZE];
    int64_t request_timeout_ms;
    int64_t connect_timeout_ms;
    int64_t metadata_refresh_ms;
    int64_t auto_create_topics;
    int64_t environment;
    char vhost[OPTION_TEXT_SIZE];

    int64_t acks;
    int64_t idempotence;
    int64_t retry_unknown;
    int64_t linger_ms;
    int64_t batch_bytes;
    int64_t compression; /* A value of enum batch_codec. */
    int64_t in_flight;
    int64_t delivery_timeout_ms;
    int64_t buffer_bytes;
    int64_t block_ms;
    int64_t delivery_thread;
    char transactional_id[OPTION_TEXT_SIZE];
    int64_t transaction_timeout_ms;

    char group[OPTION_TEXT_SIZE];
    int64_t reset;
    int64_t prefetch_bytes;
    int64_t prefetch_total_bytes;
    int64_t commit_interval_ms;
    int64_t processing;
    int64_t read_uncommitted; /* The option `isolation`. */
    int64_t report_end;

    char instance_id[OPTION_TEXT_SIZE];
    char rack[OPTION_TEXT_SIZE];
    int64_t assignor;
    int64_t session_timeout_ms;
    int64_t grace_ms;
    int64_t revocation_timeout_ms;
    int64_t max_poll_interval_ms;

    int64_t prefetch_messages;
    int64_t lease_ms;
    int64_t max_messages;
    char filter[OPTION_FILTER_SIZE];
    int64_t key_affinity; /* As in ReceiveRequest. */
    int64_t failover;

    flotilla_log_cb log_cb;
    void *log_data;
    flotilla_partitioner_cb partitioner_cb; /* NULL selects the default partitioner. */
    void *partitioner_data;
    flotilla_statistics_cb statistics_cb;
    void *statistics_data;
    int64_t statistics_interval_ms;
};

/* Values of `mechanism`. MECHANISM_AUTO remains only if the client has no SASL credentials. */
enum {
    MECHANISM_AUTO,
    MECHANISM_SCRAM_SHA_256,
    MECHANISM_SCRAM_SHA_512,
    MECHANISM_PLAIN,
    MECHANISM_OAUTHBEARER
};

/* The owner of a copy must wipe it with client_security_wipe. */
struct client_security {
    int64_t tls;
    char ca_file[OPTION_PATH_SIZE];
    char cert_file[OPTION_PATH_SIZE];
    char key_file[OPTION_PATH_SIZE];
    char server_name[OPTION_TEXT_SIZE];

    int64_t mechanism;
    char user[OPTION_TEXT_SIZE];
    char password[OPTION_PASSWORD_SIZE];
    char password_file[OPTION_PATH_SIZE];
    char token_file[OPTION_PATH_SIZE];
    flotilla_token_cb token_cb;
    void *token_data;
};

/* Copies the security options from `options`, which may be NULL, and sets `tls` and `mechanism` where other
 * options imply them. Returns NULL, or a static message if the options are incomplete or contradict each
 * other. */
const char *client_security_from(struct client_security *security, const struct flotilla_options *options);
void client_security_wipe(struct client_security *security);
/* Returns the SASL name of the mechanism, such as "SCRAM-SHA-256". */
const char *client_security_mechanism(const struct client_security *security);

/* Returns a copy of `options`, or the defaults if it is NULL. The caller destroys the copy. */
struct flotilla_options *client_options_copy(const struct flotilla_options *options);

/* Returns true if the consumer has a group and commits processed records automatically. */
bool client_settings_auto_commit(const struct client_settings *settings);
/* Returns true if each batch is committed before the application receives it. */
bool client_settings_commit_ahead(const struct client_settings *settings);
const char *client_settings_assignor(const struct client_settings *settings);
/* Copies the settings from `options`, or the defaults if `options` is NULL. */
void client_settings_from(struct client_settings *settings, const struct flotilla_options *options);

#endif
