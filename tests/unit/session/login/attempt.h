/* Runs the login state machine without a frontend, and holds the fixtures of the tests in this directory. */
#ifndef TESTS_UNIT_SESSION_LOGIN_ATTEMPT_H
#define TESTS_UNIT_SESSION_LOGIN_ATTEMPT_H

#include "node/app/node_internal.h"
#include "node/service/access/access_admin.h"
#include "node/session/login/login_internal.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { PENDING = 1, WAIT_MS = 20000, LIFETIME_MS = 3600000 };

extern const struct login_channel encrypted;
extern const char *const login_users[];

/* One client's session, and what its callbacks have reported. */
struct attempt {
    struct env *env;
    struct session session;
    struct login login;
    int status;
    bool is_done;
    uint64_t lifetime_ms, step_ms;
    char token[SASL_CLIENT_TEXT_SIZE];
    const char *end_reason;
    struct scram_client scram;
    struct sigv4_claim claim;
};

void open_session(struct session *session, struct local_nodes *cluster, unsigned index);
int attempt_open_on(struct attempt *a, struct local_nodes *cluster, unsigned index,
                    const struct login_channel *channel);
void attempt_open(struct attempt *a, struct local_nodes *cluster, const struct login_channel *channel);
int attempt_begin(struct attempt *a, const char *mechanism);
bool is_set(void *status);
void attempt_start_step(struct attempt *a, const char *token, size_t size);
int attempt_finish_step(struct attempt *a);
int attempt_step(struct attempt *a, const char *token);
/* Sends `a->scram.first` and receives the challenge. */
void scram_send_first(struct attempt *a);
void scram_begin(struct attempt *a, enum scram_mechanism mechanism, const char *user);
int scram_finish(struct attempt *a, const char *password);
int scram_log_in(struct attempt *a, const char *user, const char *password);
void plain_start(struct attempt *a, const char *user, const char *password);
int plain_log_in(struct attempt *a, const char *user, const char *password);
/* Checks the outcome of the attempt and closes it. `user` is NULL if the session must not be usable. */
void assert_user_and_close(struct attempt *a, const char *user);
void on_changed(struct admin_req *req, int status);
/* Sets the user's SCRAM-SHA-512 or -256 password, or deletes the user if `password` is NULL. */
void change_user(struct local_nodes *cluster, const char *user, enum scram_mechanism mechanism,
                 const char *password);
void limit_lifetime(struct node_config *config);
int set_up_one(void **state);
int set_up_three(void **state);
struct login_channel with_certificate(struct local_nodes *cluster, const char *name, int64_t valid_ms);
/* Stops node 1, and returns its audit log followed by its most recent log lines. The text is static. */
const char *stop_and_read_logs(struct local_nodes *cluster);

#endif
