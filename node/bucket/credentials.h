/* Finds the credentials for a bucket in the places that the AWS tools use, and renews them before they
 * expire. docs/reference/archive.md lists the places in order. All functions and callbacks run on the event
 * loop. No log line or message contains a secret. */
#ifndef BUCKET_CREDENTIALS_H
#define BUCKET_CREDENTIALS_H

#include "node/bucket/store.h"
#include "node/security/sigv4.h"

enum { CREDENTIALS_TOKEN_SIZE = 16 * 1024 };

/* The values consist of printable ASCII characters. */
struct credentials {
    char key_id[SIGV4_SECRET_MAX + 1];
    char secret[SIGV4_SECRET_MAX + 1];
    char token[CREDENTIALS_TOKEN_SIZE]; /* Empty unless they are temporary. */
};

struct credentials_source;

/* `fetched` runs whenever a search ends, with the status 0 or the reason why it has failed. It may destroy
 * the source. The region and the options' configuration must outlive the source. */
struct credentials_source *
credentials_source_create(const struct bucket_options *options, const char *region,
                          void (*fetched)(void *data, const struct store_result *result), void *data);
void credentials_source_destroy(struct credentials_source *s);
/* Returns the credentials, or NULL if the caller must wait for `fetched`. Starts a search if one is due. */
const struct credentials *credentials_get(struct credentials_source *s);
/* Discards the credentials, because the server has rejected them. */
void credentials_discard(struct credentials_source *s);

#endif
