/* Admission applies the table of reserved headers (proto/reserved_headers.h) to what a client sends. Every
 * record passes it, either in a produced batch (produce.h) or as a published message (placement.h).
 *
 * A header that the sender may not set is removed, so a client can always send what it has received. Only a
 * malformed number, an instruction that would not be obeyed, or a subject or a reported origin without the
 * right to it, fails the request (decision 52). The broker's own moves do not pass admission. */
#ifndef SERVICE_DATA_ADMISSION_H
#define SERVICE_DATA_ADMISSION_H

#include "node/partition/record_check.h"
#include "node/session/session.h"

struct topic_meta;

/* What a sender may claim. The caller of header_rights_of adds what applies to its request. */
struct header_rights {
    const char *user; /* NULL if there are no users, so that a client may call itself by any name. */
    bool is_routed; /* Sent to an exchange or a queue. Requires the right to write to death_reported_queue. */
    bool is_import; /* Requires admission_authorize_import. */
    size_t own_count; /* The node has written this many headers at the end of the record. */
};
/* The result points into the session. */
struct header_rights header_rights_of(const struct session *session);
/* Returns 0 or ERR_CLUSTER_DENIED. */
int admission_authorize_import(const struct session *session);

/* Returns false if a HEADER_USER of the record names someone whom the sender may not name. */
bool admission_accepts_user(const struct header_rights *rights, const struct record *record);
/* Returns 0, or ERR_INVALID_ARGUMENT if a header lacks the number that its row requires. A
 * migration skips this check, because the header meant nothing to the broker that has accepted it. */
int admission_check_numbers(const struct record *record, struct error *error);
/* Checks a record of a producer, whose batch is stored entirely or not at all, so that no duplicate can be
 * dropped from it. Returns 0, or ERR_INVALID_ARGUMENT if it has a HEADER_DEDUP_ID and its topic
 * has a window, a HEADER_KEY instead of a key, or a HEADER_IMPORT. */
int admission_check_producer(const struct record *record, int64_t dedup_window_ms, struct error *error);
/* Copies the well-formed headers that the sender may set to `kept`, which has space for all, and returns
 * their number. */
size_t admission_filter(const struct header_rights *rights, const struct record *record,
                        struct record_header *kept);
/* Returns false for a header that only accompanies a request. */
bool admission_stores(const struct record_header *header);

/* Requires the right to write to the subjects that storing the record in the topic affects. `is_captured`
 * means that the topic has derived the subject from one that is authorized already. Returns 0, or
 * ERR_SUBJECT_DENIED. */
int admission_authorize_subjects(const struct session *session, const struct topic_meta *topic,
                                 const struct record *record, bool is_captured, struct error *error);

/* Returns a check that does all of the above for one produced batch, and converts its due times (due_times.h)
 * unless a migration copies it. It may outlive its arguments. */
struct header_check *batch_admission_create(const struct session *session, const struct topic_meta *topic,
                                            bool is_copy);
void batch_admission_destroy(struct header_check *check);

#endif
