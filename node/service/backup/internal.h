/* The state that listings and verifications share. */
#ifndef SERVICE_BACKUP_INTERNAL_H
#define SERVICE_BACKUP_INTERNAL_H

#include "node/bucket/bucket.h"
#include "node/service/backup/inspector.h"
#include "proto/security/acl.h"

struct inspector {
    unsigned listings;
    struct verification *verification; /* The latest one, or NULL. */
};

/* These two follow the contract of inspector.h. `url` may be NULL. */
int inspector_authorize(const struct session *session, enum acl_operation operation, struct error *error);
int inspector_open_bucket(struct service *s, const char *url, struct bucket **bucket, struct error *error);
/* Returns true if the cluster's list of damage applies to the archive at `url`, which may be NULL. */
bool inspector_is_own_archive(const struct service *s, const char *url);
/* Accepts NULL. */
void inspector_close_bucket(struct service *s, struct bucket *bucket);

/* Accepts NULL. */
void verification_destroy(struct verification *v);

#endif
