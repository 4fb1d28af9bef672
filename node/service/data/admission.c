#include "node/service/data/admission.h"

#include "node/cluster/metadata/queues/topic_subjects.h"
#include "node/config/config.h"
#include "node/env/sabotage.h"
#include "node/service/data/due_times.h"
#include "node/service/metadata_view.h"
#include "node/service/subject_access.h"
#include "proto/error.h"
#include "proto/queue/death.h"
#include "proto/queue/import.h"
#include "proto/reserved_headers.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>

/* The event loop authorizes the subjects of a batch in one step. An uncompressed MiB has fewer. */
enum { BATCH_SUBJECTS_MAX = 64 * 1024 };

/* ---- headers ---- */

struct header_rights header_rights_of(const struct session *session)
{
    const struct service *s = session->service;
    bool has_users = session->is_authenticated || s->config->security.access_control != ACCESS_OFF;
    return (struct header_rights){.user = has_users ? session->user : NULL,
                                  .is_import = env_sabotaged(s->env, SABOTAGE_HEADERS_TRUSTED)};
}

int admission_authorize_import(const struct session *session)
{
    return authorize(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

static bool may_name_user(const struct header_rights *rights, const struct record_header *h)
{
    return rights->is_import || rights->user == NULL ||
           (h->value != NULL && h->value_size == strlen(rights->user) &&
            memcmp(h->value, rights->user, h->value_size) == 0);
}

bool admission_accepts_user(const struct header_rights *rights, const struct record *record)
{
    const struct record_header *user = message_header(record, HEADER_USER);
    return user == NULL || may_name_user(rights, user);
}

static bool is_well_formed(const struct reserved_header *row, const struct record_header *h)
{
    int64_t number;
    return row->number_max == 0 || (message_header_number(h, &number) && number <= row->number_max);
}

int admission_check_numbers(const struct record *record, struct error *error)
{
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        const struct reserved_header *row = header_may_be_restricted(h) ? reserved_header_find(h) : NULL;
        if (row == NULL || is_well_formed(row, h))
            continue;
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the header %s must be a number from 0 to %" PRId64
                         ", in decimal digits without a unit; correct or remove it",
                         row->name, row->number_max);
    }
    return 0;
}

/* Returns why an instruction in a producer's record cannot be obeyed, or NULL. HEADER_MESSAGE_ID does not
 * count, because applications use that name for their own purposes. */
static const char *find_obstacle(const struct record *record, int64_t dedup_window_ms)
{
    const struct record_header *id = dedup_window_ms > 0 ? message_header(record, HEADER_DEDUP_ID) : NULL;
    if (id != NULL && id->value_size > 0)
        return "a producer's " HEADER_DEDUP_ID
               " cannot be checked; remove it or the topic's " TOPIC_CONFIG_DEDUP_WINDOW
               ", or send the message to a queue";
    const struct record_header *key = record->key == NULL ? message_header(record, HEADER_KEY) : NULL;
    if (key != NULL && key->value != NULL)
        return "a producer's " HEADER_KEY " cannot select the partition; set the record's own key instead";
    if (message_header(record, HEADER_IMPORT) != NULL)
        return "a message with the header " HEADER_IMPORT
               " must be sent to a queue; remove it to write to a topic";
    return NULL;
}

int admission_check_producer(const struct record *record, int64_t dedup_window_ms, struct error *error)
{
    const char *obstacle = find_obstacle(record, dedup_window_ms);
    return obstacle != NULL ? error_set(error, ERR_INVALID_ARGUMENT, "%s", obstacle) : 0;
}

/* `origin` is the record's first HEADER_DEAD_QUEUE if it has HEADER_DEAD_REPORT, and otherwise NULL. */
static bool may_set(const struct header_rights *rights, const struct record_header *h,
                    const struct record_header *origin)
{
    if (!header_may_be_restricted(h))
        return true;
    const struct reserved_header *row = reserved_header_find(h);
    if (!is_well_formed(row, h))
        return false;
    switch (row->setter) {
    case SET_BY_ANYONE:
    case SET_BY_SUBJECT:
        return true;
    case SET_FOR_ROUTING:
        return rights->is_import || rights->is_routed;
    case SET_BY_USER:
        return may_name_user(rights, h);
    case SET_BY_REPORTER:
        return rights->is_import || origin != NULL;
    case SET_BY_WRITER: /* A topic has no virtual host in which the name could be authorized. */
        return rights->is_import || (h == origin && rights->is_routed);
    case SET_BY_IMPORT:
        return rights->is_import;
    case SET_BY_BROKER:
        break;
    }
    return false;
}

size_t admission_filter(const struct header_rights *rights, const struct record *record,
                        struct record_header *kept)
{
    const struct record_header *origin = death_reported_queue(record);
    size_t count = 0;
    for (size_t i = 0; i < record->header_count; i++)
        if (i + rights->own_count >= record->header_count || may_set(rights, &record->headers[i], origin))
            kept[count++] = record->headers[i];
    return count;
}

bool admission_stores(const struct record_header *header)
{
    return !header_may_be_restricted(header) || reserved_header_find(header)->is_stored;
}

/* ---- subjects ---- */

static bool guards_subjects(const struct session *session, const struct topic_meta *topic)
{
    return session->service->config->security.access_control != ACCESS_OFF && topic_has_subjects(topic);
}

/* A record without a subject needs only the right to its topic, unless it deletes others. */
static bool affects_subject(const struct stream_record *r)
{
    return r->names_subject || r->rollup == ROLLUP_SUBJECT;
}

static int authorize_subject(const struct session *session, const char *subject, struct error *error)
{
    int status = authorize(session, ACL_WRITE, ACL_SUBJECT, subject);
    if (status != 0)
        error_set(error, status,
                  "user '%s' may not write to subject '%s'; grant that, or change the routing key",
                  session->user, subject);
    return status;
}

static int authorize_rollup_of_all(const struct session *session, const struct topic_meta *topic,
                                   struct error *error)
{
    struct subject_list list;
    int status = 0;
    if (!topic_captures(topic) || !topic->config.allows_rollup)
        return 0;
    subject_list_parse(&list, topic_setting(topic, TOPIC_SUBJECTS));
    for (size_t i = 0; i < list.count && status == 0; i++)
        status = subject_authorize_all(session, ACL_WRITE, list.patterns[i]);
    if (status != 0)
        error_set(error, status,
                  "user '%s' may not roll up topic '%s', which needs write on all its subjects",
                  session->user, topic->name);
    return status;
}

int admission_authorize_subjects(const struct session *session, const struct topic_meta *topic,
                                 const struct record *record, bool is_captured, struct error *error)
{
    if (!guards_subjects(session, topic))
        return 0;

    struct stream_record r;
    int status = 0;
    stream_record_of(record, topic->name, &r);
    if (affects_subject(&r) && !is_captured)
        status = authorize_subject(session, r.subject, error);
    if (status == 0 && r.rollup == ROLLUP_ALL)
        status = authorize_rollup_of_all(session, topic, error);
    return status;
}

/* ---- batches ---- */

/* A worker thread cannot read the ACLs, so it collects the subjects for the event loop. */
struct batch_subjects {
    struct session session;
    char topic[TOPIC_NAME_MAX + 1];
    struct bytes names; /* Each ends with a zero, and differs from the previous one. */
    size_t count, last; /* `last` is a position in `names`. */
    bool has_rollup_of_all;
};

struct batch_admission {
    struct header_check check;
    struct header_rights rights;
    struct batch_subjects *subjects; /* NULL if they need no right. */
    int64_t dedup_window_ms;
    struct deadline_converter converter;
    struct due_times converted; /* Of the current record. */
    struct error *rejection;    /* Of the first rejected record, which fails the batch; or NULL. */
    bool is_copy;
    char user[USER_NAME_MAX + 1];
};

static void collect_subject(struct batch_subjects *s, const struct record *record)
{
    struct stream_record r;
    stream_record_of(record, s->topic, &r);
    s->has_rollup_of_all |= r.rollup == ROLLUP_ALL;
    if (!affects_subject(&r) || s->count > BATCH_SUBJECTS_MAX ||
        (s->count > 0 && strcmp((const char *)s->names.data + s->last, r.subject) == 0))
        return;
    s->last = s->names.size;
    s->count++;
    bytes_append(&s->names, r.subject, r.subject_size + 1);
}

static size_t filter_record(void *data, const struct record *record, struct record_header *kept)
{
    struct batch_admission *a = data;
    size_t admitted = admission_filter(&a->rights, record, kept), count = 0;
    for (size_t i = 0; i < admitted; i++)
        if (admission_stores(&kept[i]))
            kept[count++] = kept[i];
    if (!a->is_copy)
        due_times_convert(&a->converted, a->converter, kept, count, record->timestamp_ms, 0);

    if (a->rejection == NULL && !a->is_copy) {
        struct error error;
        if ((admitted < record->header_count && admission_check_numbers(record, &error) != 0) ||
            admission_check_producer(record, a->dedup_window_ms, &error) != 0)
            a->rejection = error_clone(&error);
    }

    if (a->subjects != NULL)
        collect_subject(a->subjects, record);
    return count;
}

static bool filter_batch(struct header_check *check, const void *records, size_t size,
                         int64_t base_timestamp_ms, struct bytes *out)
{
    struct batch_admission *a = container_of(check, struct batch_admission, check);
    if (a->subjects != NULL) {
        bytes_clear(&a->subjects->names);
        a->subjects->count = 0;
    }
    return records_filter(records, size, base_timestamp_ms, filter_record, a, out);
}

static int authorize_batch(struct header_check *check, struct error *error)
{
    const struct batch_admission *a = container_of(check, struct batch_admission, check);
    struct batch_subjects *s = a->subjects;
    int status = 0;
    if (a->rejection != NULL)
        return error_copy(error, a->rejection);
    if (s == NULL)
        return 0;
    if (s->count > BATCH_SUBJECTS_MAX)
        status = error_set(error, ERR_TOO_LARGE,
                           "the batch names more than %d subjects; send smaller batches", BATCH_SUBJECTS_MAX);
    const char *name = (const char *)s->names.data;
    for (size_t i = 0; i < s->count && status == 0; i++, name += strlen(name) + 1)
        status = authorize_subject(&s->session, name, error);
    bytes_close(&s->names); /* They can be much larger than the compressed batch that stays in flight. */
    if (status != 0 || !s->has_rollup_of_all)
        return status;
    const struct topic_meta *topic = metadata_topic(view_metadata(s->session.service), s->topic);
    return authorize_rollup_of_all(&s->session, topic, error);
}

struct header_check *batch_admission_create(const struct session *session, const struct topic_meta *topic,
                                            bool is_copy)
{
    struct batch_admission *a = memory_alloc(sizeof *a);
    a->check = (struct header_check){filter_batch, authorize_batch};
    a->rights = header_rights_of(session);
    a->rights.is_import |= is_copy && authorize_permits(session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (a->rights.user != NULL)
        a->rights.user = strcpy(a->user, a->rights.user);
    a->rejection = NULL;
    a->dedup_window_ms = topic->config.dedup_window_ms;
    a->converter = deadline_converter_of(session->service->cluster);
    a->is_copy = is_copy;
    a->subjects = NULL;
    if (guards_subjects(session, topic)) {
        a->subjects = memory_zalloc(sizeof *a->subjects);
        a->subjects->session = *session;
        strcpy(a->subjects->topic, topic->name);
    }
    return &a->check;
}

void batch_admission_destroy(struct header_check *check)
{
    struct batch_admission *a = container_of(check, struct batch_admission, check);
    if (a->subjects != NULL)
        bytes_close(&a->subjects->names);
    free(a->subjects);
    free(a->rejection);
    free(a);
}
