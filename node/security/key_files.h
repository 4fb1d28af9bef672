/* Reads and checks the certificate, key, CA, CRL and secret files of one kind of connection, and builds the
 * TLS contexts from them. This header is private to the keyring. The functions use only their arguments, so
 * they may run on a worker thread. */
#ifndef SECURITY_KEY_FILES_H
#define SECURITY_KEY_FILES_H

#include "node/config/config.h"
#include "node/env/tls/tls.h"
#include "node/security/key_findings.h"
#include "proto/error.h"

struct key_file {
    const char *setting;
    char path[CONFIG_PATH_SIZE]; /* Empty if the file is not configured. */
};

/* The settings for one kind of connection. They are copied, because a job may outlive the configuration. */
struct key_source {
    enum tls_kind kind;
    /* If true, the source has only CAs, which libcurl reads for each request. The keyring only dates them. */
    bool is_outbound;
    struct key_file files[TLS_PARTS];
    uint32_t host_id;
    char peer_uri[TLS_NAME_SIZE]; /* The name that a peer certificate must contain. */
};

/* Returns false if this kind of connection does not use TLS. */
bool key_source_init(struct key_source *source, const struct node_config *config, enum tls_kind kind);

enum { KEY_OUTBOUND_SOURCES = 4 };
/* Initializes one of the sources for requests to other servers. Returns false if it has no file. */
bool key_source_init_outbound(struct key_source *source, const struct node_config *config, unsigned index);

/* When a finding about an expiry begins for one file, and the expiry of the certificate that causes it. That
 * need not be the first to expire, because lifetimes differ. Both are 0 if there is no such file. */
struct key_notice {
    int64_t from_ms, expiry_ms;
};

/* One version of the files, and the contexts that were built from it. Start with a zeroed struct. */
struct key_set {
    struct tls_pem texts[TLS_PARTS];
    bool is_world_readable[TLS_PARTS];
    struct tls_report report;
    struct key_notice notices[TLS_PARTS][KEY_EXPIRED + 1]; /* The second index is the finding. */
    /* Indexed by the treatment of the other side's certificate. An entry that is not needed is NULL. */
    struct tls_context *contexts[TLS_VERIFY_REQUIRED + 1];
};

/* These functions return 0, or ERR_INVALID_CONFIG and a message with the setting, the file and the reason.
 * The caller must close the set in both cases. */
int key_set_read(struct key_set *set, struct env *env, const struct key_source *source, struct error *error);
int key_set_build(struct key_set *set, struct tls *tls, const struct key_source *source, int64_t now_ms,
                  struct error *error);

/* Computes the notices of a set that was built. */
void key_set_schedule_notices(struct key_set *set);
/* Visits the findings about the dates and the revocation of a set that was built. */
void key_set_each_finding(const struct key_set *set, const struct key_source *source, int64_t now_ms,
                          key_finding_visitor each, void *data);

enum { KEY_DIGEST_SIZE = 32 };
/* Computes a digest of the files' content, to detect changes. */
void key_set_digest(const struct key_set *set, uint8_t digest[KEY_DIGEST_SIZE]);
/* Erases the texts, releases the contexts and zeroes the struct. */
void key_set_close(struct key_set *set);

#endif
