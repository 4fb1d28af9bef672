/* Authentication: the state machine that gives a session its user, for every protocol. A frontend embeds one
 * `struct login` next to each session, passes SASL tokens in both directions, and calls login_admit before
 * every other request (docs/reference/authentication.md).
 *
 *    IDLE --login_begin--> EXCHANGING --login_step--> CHECKING --> IDLE         success
 *                              ^                          |------> CLOSED       failure
 *                              +-------- challenge -------+
 *
 * Invariants:
 * - The user of a session never changes after login_admit has admitted a request. A later exchange can only
 *   renew the session, with the same mechanism and user.
 * - The client cannot distinguish the causes of ERR_AUTHENTICATION_FAILED by their text or their timing.
 * - Valid credentials never yield ERR_AUTHENTICATION_FAILED because the node is starting. Clients treat that
 *   error as fatal.
 *
 * All functions and callbacks run on the event loop. */
#ifndef SESSION_LOGIN_LOGIN_H
#define SESSION_LOGIN_LOGIN_H

#include "node/security/session_token.h"
#include "node/security/sasl.h"
#include "node/session/access.h"
#include "proto/security/access_key.h"

enum {
    /* A failure is reported this long after its step began, which also hides how long the check took. */
    LOGIN_FAILURE_DELAY_MS = 100,
    /* A step waits this long for access_is_ready. The client is then better served by another node. */
    LOGIN_READY_WAIT_MS = 2000,
};

/* The properties of the client's transport, including its verified certificate. */
struct login_channel {
    bool is_encrypted;
    bool is_loopback;
    /* If true, a login that repeats a recent one needs no password hash and is not audited. The frontend must
     * limit the pending logins, and close the connection if it abandons one. A client could otherwise guess
     * passwords without waiting for the failures. */
    bool is_per_request;
    /* When the client's verified certificate expires, in milliseconds since the epoch; 0 if there is none. */
    int64_t certificate_expiry_ms;
    /* The part of the certificate that tls-client-user selects; empty if it is missing or unusable. */
    char certificate_name[SASL_NAME_SIZE];
};

struct login_result {
    /* 0, ERR_AUTHENTICATION_FAILED, or ERR_NOT_READY if the client should try again on a new connection.
     * After an error, the frontend must close the connection, and may reveal only the error's standard text.
     */
    int status;
    struct sasl_text token; /* For the client. It may be empty, and is valid only during the callback. */
    bool is_done;           /* True if the login has succeeded. Otherwise the token is a challenge. */
    uint64_t lifetime_ms;   /* Time until the session expires; 0 if it does not. */
};

struct login;

/* Both callbacks may call login_close. */
struct login_callbacks {
    /* Completes login_step. */
    void (*step_done)(struct login *login, const struct login_result *result);
    /* Reports that the session has expired or was revoked. The frontend must stop serving it, and
     * may show `reason` to the client. A step in progress is canceled. */
    void (*ended)(struct login *login, const char *reason);
};

enum login_state { LOGIN_IDLE, LOGIN_EXCHANGING, LOGIN_CHECKING, LOGIN_CLOSED };

struct login {
    enum login_state state; /* Read-only. The remaining fields are private. */
    struct session *session;
    const struct login_callbacks *callbacks;
    bool is_encrypted, is_loopback, is_per_request;
    bool is_final;                 /* True once the session's user can no longer change. */
    bool has_unusable_certificate; /* True until that has been reported. */
    unsigned method;               /* The session's enum sasl_mechanism, or another method. */
    uint64_t user_created;         /* UserRecord.created for a login with a password; otherwise 0. */
    char access_key_id[ACCESS_KEY_ID_LENGTH + 1]; /* Empty unless the login used a signature. */
    uint64_t certificate_deadline_ms;             /* In env_now_ms; 0 if there is no certificate. */
    uint64_t deadline_ms;         /* The end of the session, in env_now_ms; 0 if it has none. */
    struct session_claims claims; /* Those of a session's token. A password sets only `password_changed`. */
    struct login_exchange *exchange; /* Allocated in the states EXCHANGING and CHECKING. */
    struct env_timer expiry;
    struct access_observer observer;
};

/* Create and free the state that all logins of a node share. */
void logins_open(struct sessions *s);
void logins_close(struct sessions *s);

/* `session` must be anonymous, and must outlive the login. The login must stay in place until login_close. */
void login_init(struct login *l, struct session *session, const struct login_callbacks *callbacks);
/* Cancels any step and releases all resources. No callback follows. May be called repeatedly. */
void login_close(struct login *l);
/* Describes the transport, once and before any function below. A usable certificate authenticates the
 * session. Returns 0, or ERR_NOT_READY, which closes the login; the client should then try again. */
int login_set_channel(struct login *l, const struct login_channel *channel);
/* Ends the session because its certificate is no longer trusted. Records `reason` and calls `ended`. */
void login_revoke_certificate(struct login *l, const char *reason);

/* Returns true if access control is enforced and the session is not authenticated. */
bool login_is_required(const struct login *l);
/* Stores the names of the mechanisms that this session may use, and returns their number. */
unsigned login_mechanisms(const struct login *l, const char *names[SASL_MECHANISMS]);

/* Starts an exchange. Returns 0, ERR_SECURITY_DISABLED, ERR_UNSUPPORTED_MECHANISM, or ERR_PROTOCOL if no
 * exchange with this mechanism is allowed now. Except after ERR_SECURITY_DISABLED, an error closes the login.
 */
int login_begin(struct login *l, struct sasl_text mechanism);
/* Passes the client's next token, which is copied. Requires the state LOGIN_EXCHANGING. `step_done` runs
 * later, never from inside this call. */
void login_step(struct login *l, struct sasl_text token);

/* Returns true if the step in progress has accepted the credentials already, so that its result follows at
 * once.
 */
bool login_is_proven(const struct login *l);

struct sigv4_claim;
/* Returns the user whose access key the claim names, or NULL if this node does not know the key. It proves
 * nothing, because the signature covers the body. */
const char *login_claimed_user(const struct sessions *s, const struct sigv4_claim *claim);
/* Logs in with the signature of one request (security/sigv4.h), instead of login_begin and login_step.
 * Requires a new login and access control. If the state is then LOGIN_CHECKING, `step_done` runs later, and
 * `claim` must stay valid until then. Otherwise the session is usable. It ends when its key is deleted.
 *
 * After ERR_AUTHENTICATION_FAILED, the claim's `fault` and `reason` may be shown to the client. Key ids are
 * random, so that reveals no user. */
void login_with_signature(struct login *l, struct sigv4_claim *claim);

/* Logs in with the token of a browser session (browser_session.h), instead of login_begin and login_step.
 * Requires a new login, access control and access_is_ready. Returns 0 if the session is usable. Otherwise
 * `step_done` follows, with the returned error or, after ERR_NOT_READY, with any result. */
int login_with_session(struct login *l, struct sasl_text token);

struct oidc_grant;
/* Logs in with the authorization code of OpenID Connect, instead of login_begin and login_step. Requires a
 * new login, access_is_ready, and what oauth_check_grant requires. `step_done` runs later. */
void login_with_grant(struct login *l, const struct oidc_grant *grant);

int login_admit_first(struct login *l); /* Private. */
/* Returns 0 if the session may make a request that is not part of a login, or ERR_LOGIN_REQUIRED. A session
 * stays usable while it is being renewed. */
static inline int login_admit(struct login *l)
{
    return l->is_final ? 0 : login_admit_first(l);
}

#endif
