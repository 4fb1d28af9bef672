/* TLS as a stream that wraps another stream, implemented with OpenSSL. It works on any env_stream, so every
 * frontend and the peer connections use the same code.
 *
 * A context holds the keys and the policy of one kind of connection, and never changes. To rotate keys,
 * create a new context; each stream keeps a reference to the context that it started with. All functions run
 * on the event loop, except those marked [any thread]. */
#ifndef ENV_TLS_TLS_H
#define ENV_TLS_TLS_H

#include "node/env/env.h"
#include "proto/bytes.h"

enum { TLS_PSK_SIZE = 32, TLS_PSKS_MAX = 2, TLS_NAME_SIZE = 256 };

/* PEM text, or no value if `size` is 0. */
struct tls_pem {
    const char *text;
    size_t size;
};

enum tls_verify {
    TLS_VERIFY_NONE,     /* Does not request a certificate from the other side. */
    TLS_VERIFY_OPTIONAL, /* A certificate may be missing, but not invalid. */
    TLS_VERIFY_REQUIRED,
};

/* Each kind of connection has its own counters and its own time budget for handshakes, so a peer's handshake
 * never waits behind those of clients. */
enum tls_kind { TLS_FOR_CLIENTS, TLS_FOR_PEERS, TLS_KINDS };

/* `certificate` and `key`, or `psks`, or both must be set. With both, `verify` must be TLS_VERIFY_REQUIRED,
 * and a handshake uses certificates unless the two sides share a key. */
struct tls_options {
    enum tls_kind kind;
    struct tls_pem certificate; /* The leaf certificate, followed by any intermediates. */
    struct tls_pem key;
    struct tls_pem authorities; /* The CAs that may sign the other side's certificate. */
    /* Optional revocation lists (CRLs). A chain is invalid if they list any of its certificates. A CA needs
     * no list, and a list stays in force after its nextUpdate, so neither can lock out valid certificates. */
    struct tls_pem crls;
    struct tls_pem crl_signers; /* CAs that may sign a list, besides `authorities`. */
    enum tls_verify verify;
    /* TLS 1.3 pre-shared keys, always combined with ECDHE. The connecting side offers the first key, and the
     * accepting side accepts each. */
    uint8_t psks[TLS_PSKS_MAX][TLS_PSK_SIZE];
    unsigned psk_count;
    bool only_tls_1_3; /* Otherwise TLS 1.2 is allowed too. */
};

/* The state that all TLS streams of one event loop share: buffers, counters, and the limit on the time that
 * handshakes may use in one loop iteration. */
struct tls;
struct tls *tls_create(struct env *env);
void tls_destroy(struct tls *tls); /* All streams must have closed. */

struct tls_counters {
    uint64_t handshakes; /* Completed handshakes. */
    uint64_t failed_handshakes;
};
const struct tls_counters *tls_counters(const struct tls *tls, enum tls_kind kind);

struct tls_context;
/* Creates a context for both accepting and connecting, with one reference. Nothing in `options` is referenced
 * afterwards. Returns 0, or ERR_INVALID_CONFIG and a message that contains no secret. `tls` is only stored
 * here, and dates are not checked. [any thread] */
int tls_context_create(struct tls *tls, const struct tls_options *options, struct tls_context **context,
                       struct error *error);
struct tls_context *tls_context_ref(struct tls_context *context); /* [any thread] */
void tls_context_unref(struct tls_context *context);              /* Accepts NULL. [any thread] */

/* Verifies a client's chain, leaf first, against the CAs and CRLs of the context, but ignores dates. Returns
 * NULL if it is valid, and otherwise a static reason. [any thread] */
const char *tls_context_check_client(const struct tls_context *context, struct tls_pem chain);
/* Appends the DER form of the newest CRL whose issuer has this hash, which `openssl crl -hash` prints.
 * Returns false if there is none. Accepts a NULL context. */
bool tls_context_export_crl(const struct tls_context *context, uint32_t issuer_hash, struct bytes *der);

enum tls_role { TLS_ACCEPT, TLS_CONNECT };

/* Wraps `inner` and takes ownership of it. `received` are bytes that the caller has already read from it, and
 * may be empty.
 *
 * The result follows the contract of env.h. The handshake starts with env_stream_read_start, and writes wait
 * until it has finished; so does an empty write. Plaintext is delivered only after a successful handshake, so
 * the first read callback with n > 0 proves that the other side was verified. A TLS failure is reported as a
 * read of ERR_TLS. The handshake fails if it takes more than 10 s or 32 KiB. If the other side closes, with
 * or without close_notify, all complete records are delivered before ERR_CLOSED, and writing remains
 * possible. Certificates are verified against env_wall_ms; checking their names is the owner's task. */
struct env_stream *tls_stream_wrap(struct tls_context *context, enum tls_role role, struct env_stream *inner,
                                   const void *received, size_t received_size);

/* The functions below accept any stream, and treat one without TLS as having no TLS state. */

bool tls_stream_is_encrypted(const struct env_stream *stream);
/* Returns why the stream failed with ERR_TLS, for a log line, such as "the client sent plain text to a TLS
 * port" or "certificate has expired". Returns "" if it has not failed. */
const char *tls_stream_failure(const struct env_stream *stream);

/* Returns true if the handshake has succeeded with a pre-shared key. */
bool tls_stream_used_psk(const struct env_stream *stream);
/* Returns true if the other side has presented a certificate, which is then verified. */
bool tls_stream_has_certificate(const struct env_stream *stream);
/* Returns the earliest expiry in the other side's certificate chain, in milliseconds since the epoch; 0 if
 * there is none. */
int64_t tls_stream_certificate_expiry_ms(const struct env_stream *stream);
/* Returns why a newer context no longer trusts the other side's certificate, as a static text: it is revoked,
 * or its CA was removed. Returns NULL otherwise, and if there is no certificate. No signature is verified
 * again, so this is fast enough to check all connections in one loop iteration. */
const char *tls_stream_recheck(const struct env_stream *stream, const struct tls_context *newer);

enum tls_name { TLS_NAME_SUBJECT, TLS_NAME_DNS, TLS_NAME_URI, TLS_NAME_EMAIL };
/* Copies a name from the other side's certificate: the subject in the form of RFC 2253, or the subject
 * alternative name number `index` of that type. Returns 0, ERR_NOT_FOUND, or ERR_INVALID_ARGUMENT if the name
 * is empty, does not fit or contains a zero byte. A name is never truncated. */
int tls_stream_certificate_name(const struct env_stream *stream, enum tls_name type, unsigned index,
                                char name[TLS_NAME_SIZE]);

/* ---- certificates without a connection [any thread] ---- */

enum tls_part {
    TLS_PART_CERTIFICATE,
    TLS_PART_KEY,
    TLS_PART_AUTHORITIES,
    TLS_PART_PSKS,
    TLS_PART_CRLS,
    TLS_PART_CRL_SIGNERS,
    TLS_PARTS
};

struct tls_report {
    /* In milliseconds since the epoch: the earliest expiry in the chain, and among the CAs that have not
     * expired yet. The latter is 0 without CAs. */
    int64_t certificate_expiry_ms, authority_expiry_ms;
    /* The earliest nextUpdate of the CRLs, in the same unit. It is 0 without CRLs, and the end of the year
     * 9999 if none has that field. */
    int64_t crl_next_update_ms;
    int64_t crl_last_update_ms;       /* When that CRL was issued. */
    unsigned authorities_without_crl; /* 0 if there are no CRLs at all. */
    bool is_revoked;                  /* The CRLs list the certificate of the options themselves. */
    enum tls_part faulty_part;        /* After an error: the text that is at fault. */
};

/* Checks that the certificate and key of `options` are usable at `now_ms`: well-formed, matching, strong
 * enough, within their dates and allowed for a server. For TLS_FOR_PEERS the certificate must also be allowed
 * for a client, and be signed by one of the authorities. Each CRL must be signed by a CA of the options.
 * Returns 0 or ERR_INVALID_CONFIG. */
int tls_check_certificates(const struct tls_options *options, int64_t now_ms, struct tls_report *report,
                           struct error *error);
/* Returns the expiry that limits a file of CAs with which the node verifies a server, or 0 if the file is
 * malformed: that of the first CA to expire after `now_ms`. It is that of the last CA if all have expired, or
 * if the file is a bundle of public CAs, of which one is always about to expire. */
int64_t tls_pem_trust_expiry_ms(struct tls_pem pem, int64_t now_ms);
/* Visits the period of validity of each certificate of `pem`, in milliseconds since the epoch. */
void tls_pem_each_validity(struct tls_pem pem, void (*each)(void *data, int64_t start_ms, int64_t end_ms),
                           void *data);
/* Like tls_stream_certificate_name, for the first certificate of `pem`. */
int tls_pem_name(struct tls_pem pem, enum tls_name type, unsigned index, char name[TLS_NAME_SIZE]);
/* Returns true if a subject alternative name of the first certificate matches the host name or IP address. */
bool tls_pem_covers_host(struct tls_pem pem, const char *host);

#endif
