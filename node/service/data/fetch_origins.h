/* Records where each Kafka connection began to read each partition. A consumer applies auto.offset.reset by
 * itself, so this is the only evidence of its position before its first commit.
 *
 * The state is for display, and ends with its connection. All functions run on the event loop. */
#ifndef SERVICE_DATA_FETCH_ORIGINS_H
#define SERVICE_DATA_FETCH_ORIGINS_H

#include "node/service/partition_call.h"

struct fetch_origin {
    int64_t offset; /* The lowest fetched offset, or INT64_MAX if there is none. */
    /* True if reading began at the result of an offset lookup. Otherwise it may have begun earlier, on
     * another connection. */
    bool is_initial;
};
#define FETCH_ORIGIN_NONE ((struct fetch_origin){.offset = INT64_MAX})

struct fetch_origins *fetch_origins_create(void);
void fetch_origins_destroy(struct fetch_origins *all);

/* These three update the table of the session's node. */
void fetch_origins_note_lookup(const struct session *session, const struct partition_id *id, int64_t offset);
void fetch_origins_note_fetch(const struct session *session, const struct partition_id *id, int64_t offset);
void fetch_origins_remove(const struct session *session);

/* Returns the origin over all connections of a client (client_key_of). It is initial only if each one is.
 */
struct fetch_origin fetch_origins_find(const struct fetch_origins *all, uint64_t client,
                                       uint64_t raft_group_id);

#endif
