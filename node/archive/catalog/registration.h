/* The two objects through which a primary learns that it has a standby (decision 23). Only their names are
 * read, so they outlast a change of the key. They are never deleted. */
#ifndef ARCHIVE_CATALOG_REGISTRATION_H
#define ARCHIVE_CATALOG_REGISTRATION_H

#include "node/bucket/bucket.h"
#include <string.h>

#define REGISTRATION_FOLDER "standby/"
/* A standby writes this object. */
#define REGISTRATION_REQUEST REGISTRATION_FOLDER "registered"
/* The primary writes this one, once archive_meta.has_standby is committed. */
#define REGISTRATION_RECEIPT REGISTRATION_FOLDER "confirmed"

/* The primary polls once per archive-interval, and at least this often. */
enum { REGISTRATION_POLL_MAX_MS = 10000 };

/* Returns true if the successful listing of REGISTRATION_FOLDER has the name. */
static inline bool registration_is_listed(const struct bucket_req *listing, const char *name)
{
    for (size_t i = 0; i < listing->name_count; i++)
        if (strcmp(listing->names[i], name) == 0)
            return true;
    return false;
}

static inline void registration_put(struct bucket *b, struct bucket_req *req, const char *name, bucket_cb cb)
{
    bucket_put(b, req, name, slice_copy(name, strlen(name)), cb);
}

#endif
