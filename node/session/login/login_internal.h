/* The state of a SASL exchange, and the functions that the login*.c files share. */
#ifndef SESSION_LOGIN_LOGIN_INTERNAL_H
#define SESSION_LOGIN_LOGIN_INTERNAL_H

#include "node/cluster/routing/routing_lease.h"
#include "node/security/oauth.h"
#include "node/security/scram_server.h"
#include "node/security/sigv4.h"
#include "node/session/login/browser_session.h"
#include "node/session/login/recent_logins.h"

#define PASSWORD_CHANGED_REASON "the password changed during the exchange"

/* The methods of login continue enum sasl_mechanism. */
enum {
    LOGIN_UNKNOWN_MECHANISM = SASL_MECHANISMS,
    LOGIN_CERTIFICATE,
    LOGIN_SIGNATURE,
    LOGIN_SESSION,
    LOGIN_OIDC,
    LOGIN_METHODS
};
enum login_outcome { LOGIN_SUCCESS, LOGIN_FAILURE, LOGIN_NOT_READY, LOGIN_OUTCOMES };
enum session_end {
    SESSION_EXPIRED,
    SESSION_REVOKED,
    SESSION_CERTIFICATE_REVOKED,
    SESSION_KEY_DELETED,
    SESSION_COOKIE_REVOKED,
    SESSION_ENDS
};

/* The state that all logins of a node share. */
struct logins {
    /* PLAIN runs PBKDF2 on a worker thread. Only one such job exists at a time, so that a flood of logins
     * cannot take the threads and the CPU time that disk syncs and the event loop need. */
    struct password_job *job;
    struct list password_queue; /* Exchanges that wait for the job, ordered by `password_round`. */
    struct list conversions;    /* The imported passwords that are being replaced after a login. */

    struct recent_logins correct_passwords, audited;
    struct bytes recent_logouts; /* Unused on a host with several cores; see host_limits_lock_logouts. */
    uint64_t password_hashes;
    struct metric password_hashes_metric;

    struct log_limit failure_log;
    uint64_t outcomes[LOGIN_METHODS][LOGIN_OUTCOMES];
    uint64_t ends[SESSION_ENDS];
    struct metric outcome_metrics[LOGIN_METHODS][LOGIN_OUTCOMES];
    struct metric end_metrics[SESSION_ENDS];
};

struct login_exchange {
    struct login *login;
    struct sessions *sessions;
    unsigned mechanism; /* An enum sasl_mechanism, or another method. */
    unsigned steps;     /* Number of tokens received, including the current one. */

    /* The current step. */
    struct bytes token, response;
    uint64_t started_ns;
    bool awaits_ready;
    struct routing_wait lease; /* For a browser session, whose cookie is in `token`. */
    bool is_rejected;          /* True once a failure has been recorded. The exchange can then only fail. */
    int status;
    struct env_timer timer; /* Ends the wait for access_is_ready, or delivers the result. */

    /* The identity that the client claims. It is proven once `is_proven` is true. */
    char user[SASL_NAME_SIZE];
    bool is_proven;
    uint64_t user_created;      /* See struct login. It is 0 if the user has no verifier. */
    uint64_t password_changed;  /* That of the user, when its verifier was loaded. */
    uint64_t token_deadline_ms; /* In env_now_ms; 0 if there is no bearer token. */

    /* Private to the mechanisms. */
    struct scram_verifier verifier;
    struct password_hash hash; /* If `verifier` is that of an imported password, its algorithm and salt. */
    struct scram_server scram;
    struct list password_node;
    uint64_t password_round;
    char host[SESSION_PEER_SIZE]; /* The client's address, while the exchange is in the password queue. */
    struct oauth_check oauth;
    struct sigv4_claim *claim;
    struct key_search *search;
};

/* ---- login_mechanisms.c ---- */

/* Checks `x->token`, and calls exactly one of the four functions below, now or later. */
void mechanism_step(struct login_exchange *x);
/* Works like mechanism_step for LOGIN_OIDC. */
void mechanism_redeem(struct login_exchange *x, const struct oidc_grant *grant);
/* Returns true if the user has a password that the exchange did not use, because it arrived later. */
bool mechanism_has_outdated_verifier(const struct login_exchange *x);
/* Cancels the check in progress, if any, and frees the mechanism's state. */
void mechanism_close(struct login_exchange *x);
/* Detaches the running password job and the conversions, which then free themselves. */
void mechanism_stop_jobs(struct logins *logins);

/* ---- login_signature.c ---- */

/* Returns the user that has signed the request. Returns NULL if this node does not know the key, or if the
 * claim has a fault afterwards. */
const Flotilla__UserRecord *signature_check(const struct sessions *s, struct sigv4_claim *claim);
/* The parts of mechanism_step and mechanism_close for `x->claim`. */
void signature_step(struct login_exchange *x);
void signature_close(struct login_exchange *x);

/* ---- browser_session.c ---- */

struct session_verdict {
    int status;         /* 0, ERR_AUTHENTICATION_FAILED or ERR_NOT_READY. */
    const char *reason; /* Static; NULL after a success. */
    bool is_signed;     /* True if the token's user and claims are genuine. */
    uint64_t lifetime_ms;
};
struct session_verdict browser_session_check(const struct login *l, struct sasl_text text,
                                             struct session_token *token);
/* Returns the static reason why the metadata has ended a session, or NULL. */
const char *browser_session_revocation(const struct sessions *s, const char *user,
                                       const struct session_claims *claims);

/* ---- login.c ---- */

/* Sends `x->response` to the client and waits for its next token. */
void exchange_challenge(struct login_exchange *x);
/* Logs the session in as `x->user`. */
void exchange_accept(struct login_exchange *x);
/* Records the failure and reports it to the client after a delay. `reason` is a static string. */
void exchange_reject(struct login_exchange *x, const char *reason);
/* Ends the exchange with ERR_NOT_READY. */
void exchange_postpone(struct login_exchange *x, const char *reason);

/* ---- login_log.c ---- */

/* Records the outcome of a login in the metrics and the audit log, and a failure also in the node's log.
 * `user` is "" if it is unknown, and `reason` is NULL after a success. */
void login_record(const struct login *l, unsigned method, enum login_outcome outcome, const char *user,
                  const char *reason);
/* Records the end of a session in the metrics and the audit log. */
void login_record_end(const struct login *l, enum session_end end, const char *reason);

#endif
