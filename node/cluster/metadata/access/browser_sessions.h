/* The part of the cluster metadata with which every node can check the console's session cookies: the nodes'
 * public keys, and the logouts (docs/decisions/0063-the-console.md). It holds no secret and no session.
 *
 * Invariant: a session that was logged out never becomes valid again. When a logout is dropped to keep a
 * limit, a *floor* takes its place, which ends all sessions that are at least as old. */
#ifndef CLUSTER_METADATA_ACCESS_BROWSER_SESSIONS_H
#define CLUSTER_METADATA_ACCESS_BROWSER_SESSIONS_H

#include "node/cluster/metadata/metadata.h"
#include "node/security/session_token.h"

/* Applying a command uses these limits, so a different value changes the format. */
enum { SESSION_KEYS_PER_NODE = 16, LOGOUTS_PER_USER = 32, LOGOUTS_MAX = 4096 };

/* A zeroed struct is empty. */
struct browser_sessions {
    uint64_t realm; /* Random; it distinguishes the cookies of clusters with the same id. */
    struct session_key {
        uint32_t node_id;
        int64_t created_ms;
        uint8_t public_key[SESSION_KEY_SIZE];
    } * keys; /* Oldest first. */
    size_t key_count;
    struct logout {
        uint64_t user_tag, id, version; /* Of the session. */
        uint64_t floor;                 /* The user's sessions with a lower version have ended. */
    } * logouts;
    size_t logout_count;
    uint64_t floor; /* All sessions with a lower version have ended. */
};

const struct browser_sessions *metadata_browser_sessions(const struct metadata *m);
/* Returns the key with this id, or NULL if it is unknown, its node is retired, or the node has replaced it
 * before `replaced_ms`. */
const struct session_key *metadata_session_key(const struct metadata *m, uint64_t key_id,
                                               int64_t replaced_ms);
bool browser_session_is_logged_out(const struct browser_sessions *t, uint64_t user_tag, uint64_t id,
                                   uint64_t version);

/* ---- for the metadata itself ---- */

void browser_sessions_close(struct browser_sessions *t);
/* Replaces the content of `t`. */
void browser_sessions_copy(struct browser_sessions *t, const struct browser_sessions *from);
/* These two ignore a record that is malformed or has been applied before. */
void browser_sessions_add_key(struct metadata *m, const Flotilla__SessionKeyRecord *record);
void browser_sessions_log_out(struct browser_sessions *t, const Flotilla__LogoutRecord *record);

/* Sets the fields of `snapshot`, which then points into `t`. */
void browser_sessions_pack(const struct browser_sessions *t, Flotilla__AccessSnapshot *snapshot);
void browser_sessions_pack_close(Flotilla__AccessSnapshot *snapshot);
/* Fills an empty `t`. Returns false if the snapshot is corrupt. */
bool browser_sessions_restore(struct browser_sessions *t, const Flotilla__AccessSnapshot *snapshot);

#endif
