/* Counts the copies of each message. Two copies of a message can take the same way, so the checks of moves
 * compare counts instead of matching each arrival with one departure. */
#include "tests/sim/queues/messages.h"
#include "proto/error.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/util/memory.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/queues/plan.h"
#include "tests/sim/queues/replay.h"
#include "tests/sim/transactions/transactors.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* This bit distinguishes the ids of queue messages from the records of the topic producers. */
static const uint64_t OWN_ID = UINT64_C(1) << 31;

enum tally_kind {
    PUBLISHED,        /* Copies in `store`. */
    DEDUP_UNTIL_MS,   /* On an original: until when `store` must drop the id. */
    STORED_AT,        /* Copies at the offset `queue` of the partition `store`. */
    ID_STORED_AT,     /* On an original: the same, for all messages with its id. */
    IN_DEDUP_TOPIC,   /* On an original: the records of that topic with its id. */
    DECLINED,         /* The routes to `queue` of a confirmed message that it lacks. */
    KEPT,             /* Dead letters in `store` of the copy that `queue` has declined. */
    DIED,             /* Departures from `queue`. */
    DEAD_ARRIVED,     /* Dead letters of `queue` in `store`. */
    DEAD_COMPLETED,   /* Departures that `queue` has settled as stored. */
    VERSION_OWED,     /* Redrives of the version `queue` that have departed and not arrived. */
    REDRIVEN,         /* Departures for `queue`. */
    REDRIVE_ARRIVED,  /* Their arrivals. */
    REDRIVE_REJECTED, /* Those that have returned, because `queue` has no record to reopen. */
    REDRIVE_COMPLETED /* Those that their sources have settled. */
};

struct tally {
    enum tally_kind kind;
    uint64_t queue, store;
    int64_t value;
};

/* The result is valid until the next call for the message. */
static int64_t *tally(struct tracked_message *m, enum tally_kind kind, uint64_t queue, uint64_t store)
{
    for (size_t at = 0; at < m->tallies.size; at += sizeof(struct tally)) {
        struct tally *t = (struct tally *)(m->tallies.data + at);
        if (t->kind == kind && t->queue == queue && t->store == store)
            return &t->value;
    }
    struct tally *t = (struct tally *)bytes_extend(&m->tallies, sizeof(*t));
    *t = (struct tally){kind, queue, store, 0};
    return &t->value;
}

static uint64_t store_of(const struct definition *d)
{
    return d == NULL ? SHARED_STORE : d->id;
}

/* ---- identities ---- */

static struct tracked_message *find_or_add(struct queue_verifier *v, uint64_t id)
{
    struct tracked_message *m;
    HASH_FIND(hh, v->messages, &id, sizeof(id), m);
    if (m == NULL) {
        m = memory_zalloc(sizeof(*m));
        m->id = id;
        HASH_ADD(hh, v->messages, id, sizeof(id), m);
    }
    return m;
}

struct tracked_message *messages_add(struct queue_verifier *v, struct message_origin *source,
                                     const struct destination *to, struct tracked_message *original)
{
    struct tracked_message *m = find_or_add(v, (uint64_t)++source->sent << 32 | OWN_ID | source->number);
    m->source = source;
    m->to = *to;
    m->sequence = source->sent;
    m->sent_ns = verifier_now_ns(v);
    m->repetitions = source->repetitions != NULL ? *source->repetitions : 0;
    m->original = original != NULL ? original->original : m;
    return m;
}

void message_write_body(const struct tracked_message *m, unsigned char *body, size_t size)
{
    memset(body, (int)((m->sequence + size) & 0xff), size);
    memcpy(body, &m->id, sizeof(m->id));
}

struct tracked_message *messages_identify(struct queue_verifier *v, const void *body, size_t size)
{
    unsigned char expected[MESSAGE_BODY_SIZE_MAX];
    uint64_t id;
    if (size < sizeof(id))
        return NULL;
    memcpy(&id, body, sizeof(id));
    struct tracked_message *m = find_or_add(v, id);
    if ((id & OWN_ID) == 0)
        return m;
    if (size <= sizeof(expected))
        message_write_body(m, expected, size);
    if (m->source == NULL || size > sizeof(expected) || memcmp(body, expected, size) != 0)
        VERIFIER_FAIL(v, "message %" PRIx64 " has a body that was never sent", id);
    return m;
}

uint64_t message_version(const struct record *record)
{
    uint64_t edits = 0;
    for (size_t i = 0; i < record->header_count; i++)
        edits += message_header_has_name(&record->headers[i], HEADER_EDIT);
    return edits << 32 | record->value_size;
}

/* ---- publishes ---- */

static bool may_be_repeated(const struct tracked_message *m)
{
    return m->source->repetitions != NULL && *m->source->repetitions != m->repetitions;
}

static bool had_route(const struct queue_verifier *v, const struct tracked_message *m, const char *queue)
{
    for (const struct route *r = v->catalog.routes; r < v->catalog.routes + v->catalog.route_count; r++)
        if (route_matches(r, &m->to) && strcmp(r->to.queue, queue) == 0)
            return true;
    return false;
}

static void check_order(struct queue_verifier *v, const struct tracked_message *m, uint64_t log_id)
{
    struct latest {
        uint64_t log_id;
        uint32_t sequence;
    } *l = NULL;
    struct bytes *all = &m->source->latest;
    for (size_t at = 0; at < all->size && l == NULL; at += sizeof(*l))
        if (((struct latest *)(all->data + at))->log_id == log_id)
            l = (struct latest *)(all->data + at);
    if (l == NULL)
        *(l = (struct latest *)bytes_extend(all, sizeof(*l))) = (struct latest){log_id, 0};
    if (m->sequence < l->sequence && !may_be_repeated(m) && !m->has_timed_out)
        VERIFIER_FAIL(v, "log %" PRIx64 " stores message %u of publisher %u after its message %u", log_id,
                      m->sequence, m->source->number, l->sequence);
    l->sequence = m->sequence > l->sequence ? m->sequence : l->sequence;
}

static void check_duplicate(struct queue_verifier *v, struct tracked_message *m, const struct arrival *a)
{
    /* A key selects the partition, and each partition has its own table of ids. */
    int64_t *until_ms = tally(m->original, DEDUP_UNTIL_MS, 0, a->log_id);
    if (a->latest_ms < *until_ms)
        VERIFIER_FAIL(v, "queue %s stores the id of message %" PRIx64 " twice within its dedup-window",
                      a->owner->name, m->original->id);
    *until_ms = a->time_ms + a->owner->settings.dedup_window_ms;
}

static void check_topic_record(struct queue_verifier *v, struct tracked_message *m, int64_t offset)
{
    if (m->has_expected_offset && rank_of(v->history, DEDUP_TOPIC, 0, offset) !=
                                      rank_of(v->history, DEDUP_TOPIC, 0, m->expected_offset))
        VERIFIER_FAIL(v, "message %" PRIx64 " is stored at offset %" PRId64 " instead of %" PRId64, m->id,
                      offset, m->expected_offset);
    if (strcmp(m->to.queue, DEDUP_TOPIC) == 0 && ++*tally(m->original, IN_DEDUP_TOPIC, 0, SHARED_STORE) > 1)
        VERIFIER_FAIL(v, "topic " DEDUP_TOPIC " stores the id of message %" PRIx64 " twice", m->original->id);
}

static void check_rejection(struct queue_verifier *v, const struct tracked_message *m)
{
    if (m->is_stored && m->is_rejected)
        VERIFIER_FAIL(v, "message %" PRIx64 " was reported as rejected, but is stored", m->id);
}

static void on_published(struct queue_verifier *v, struct tracked_message *m, const struct arrival *a)
{
    const char *name = a->owner != NULL ? a->owner->name : "the shared topic";
    m->is_stored = true;
    check_rejection(v, m);
    if (++*tally(m, PUBLISHED, 0, store_of(a->owner)) > 1) {
        verifier_count(v, "queue_client_repetitions_stored", 1);
        if (!may_be_repeated(m))
            VERIFIER_FAIL(v, "message %" PRIx64 " was published once, and is stored twice in %s", m->id,
                          name);
    }
    if (a->owner != NULL && !had_route(v, m, name))
        VERIFIER_FAIL(v, "message %" PRIx64 " is stored in %s, to which it had no route", m->id, name);
    if (a->owner != NULL && a->owner->settings.dedup_window_ms != QUEUE_NO_LIMIT)
        check_duplicate(v, m, a);
    if (m->original != m)
        ++*tally(m->original, PUBLISHED, m->original->id, store_of(a->owner));
    if (m->source->transaction != NULL)
        transactors_note_effect(v, m->source->transaction);
    if (m->to.is_topic)
        check_topic_record(v, m, a->record->offset);
    check_order(v, m, a->log_id);
}

static bool is_stored(struct tracked_message *m, const struct definition *d, bool is_duplicate)
{
    if (*tally(m, PUBLISHED, 0, store_of(d)) > 0)
        return true;
    if (!is_duplicate || d->settings.dedup_window_ms == QUEUE_NO_LIMIT)
        return false;
    return *tally(m->original, PUBLISHED, 0, d->id) > 0 ||
           *tally(m->original, PUBLISHED, m->original->id, d->id) > 0;
}

static bool may_decline(const struct queue_verifier *v, const struct tracked_message *m,
                        const struct definition *d)
{
    return m->to.exchange != BY_NAME &&
           ((m->is_delayed && d->settings.ordered_by_key) ||
            (d->settings.dedup_window_ms != QUEUE_NO_LIMIT &&
             tiny_limits_has(v->cluster, LIMIT_IDS_IN_MEMORY)) ||
            (d->storage == QUEUE_ATTACHED && /* It may lack an inbox, or keep keys out of it. */
             (v->cluster->options.tiny_limits != NULL || d->settings.ordered_by_key ||
              d->settings.key_affinity != KEY_AFFINITY_NONE)));
}

/* Returns false if the queue has not counted the message. */
static bool note_declined(struct queue_verifier *v, struct tracked_message *m, const struct definition *d)
{
    const struct log_model *log = replay_find(v, d->log_ids[0]);
    struct queue_model *q = log != NULL ? replay_queue(log, d->id) : NULL;
    if (q == NULL)
        return false;
    q->declined += ++*tally(m, DECLINED, d->id, 0) == 1;
    verifier_count(v, "queue_declines_checked", 1);
    return q->declined <=
           queue_table_find(&log->table, d->id)->totals[TOTAL_REMOVED + QUEUE_RULE_DECLINED] + totals_kept(q);
}

void messages_confirmed(struct queue_verifier *v, struct tracked_message *m, int status, bool is_duplicate)
{
    m->has_timed_out = status == ERR_TIMED_OUT;
    verifier_count(v,
                   status == 0                ? "queue_publishes_confirmed"
                   : status == ERR_NO_ROUTE   ? "queue_publishes_returned"
                   : status == ERR_QUEUE_FULL ? "queue_publishes_over_limit"
                   : status == ERR_READ_ONLY  ? "queue_publishes_on_full_disk"
                                              : "queue_publishes_failed",
                   1);
    verifier_count(v, "queue_duplicates_dropped", is_duplicate);
    if (status != 0 && status != ERR_NO_ROUTE)
        return;
    catalog_read_all(&v->catalog);
    for (const struct route *r = v->catalog.routes; r < v->catalog.routes + v->catalog.route_count; r++) {
        const struct definition *d = route_matches(r, &m->to)
                                         ? catalog_stable_target(&v->catalog, r, m->source->node, m->sent_ns)
                                         : NULL;
        if (d == NULL)
            continue;
        verifier_count(v, "queue_confirmed_copies_checked", 1);
        if (!is_stored(m, d, is_duplicate) && may_decline(v, m, d) && (status != 0 || note_declined(v, m, d)))
            continue;
        if (status != 0 || !is_stored(m, d, is_duplicate))
            VERIFIER_FAIL(v, "message %" PRIx64 " was %s, but is not in queue %s, which was bound", m->id,
                          status == 0 ? "confirmed" : "returned", d->name);
    }
}

void messages_stored_at(struct tracked_message *m, uint32_t partition, int64_t offset)
{
    if (m->source == NULL)
        return;
    ++*tally(m, STORED_AT, (uint64_t)offset, partition);
    ++*tally(m->original, ID_STORED_AT, (uint64_t)offset, partition);
}

void messages_located(struct queue_verifier *v, struct tracked_message *m,
                      const struct publish_result *result)
{
    m->is_rejected = m->to.exchange == BY_NAME &&
                     (result->status == ERR_LIMIT_REACHED || result->status == ERR_READ_ONLY ||
                      result->status == ERR_OVERLOADED || result->status == ERR_QUEUE_LOADING);
    check_rejection(v, m);
    if (result->status == ERR_CONFLICT) {
        verifier_count(v, "queue_topic_conflicts", 1);
        if (!m->has_expected_offset || result->offset == m->expected_offset ||
            *tally(m, PUBLISHED, 0, SHARED_STORE) > 0)
            VERIFIER_FAIL(v, "message %" PRIx64 " is reported as a conflict without being one", m->id);
        m->expected_offset = -1;
    }
    if (result->status != 0 || (result->offset < 0 && !m->to.is_topic))
        return;
    verifier_count(v, m->to.is_topic ? "queue_topic_offsets_checked" : "queue_offsets_checked", 1);
    uint64_t offset = (uint64_t)result->offset;
    const int64_t *copies = result->is_duplicate ? tally(m->original, ID_STORED_AT, offset, result->partition)
                                                 : tally(m, STORED_AT, offset, result->partition);
    if (*copies == 0)
        VERIFIER_FAIL(v,
                      "message %" PRIx64 " is not at its reported offset %" PRId64 " of partition %" PRIu32,
                      m->id, result->offset, result->partition);
}

/* ---- moves ---- */

/* A dead letter has only the name of its source, so all queues with that name count as one. */
static uint64_t source_id(const struct queue_verifier *v, const char *name)
{
    const struct definition *d = catalog_first_named(&v->catalog, name);
    return d != NULL ? d->id : 0;
}

static void check_version(struct queue_verifier *v, struct tracked_message *m, const struct record *record)
{
    if (--*tally(m, VERSION_OWED, message_version(record), 0) < 0)
        VERIFIER_FAIL(v, "message %" PRIx64 " is redriven in a version in which it has not departed", m->id);
    if (message_header(record, HEADER_EDIT) == NULL)
        return;
    const struct record_header *original = message_header(record, HEADER_WAS_BODY);
    verifier_count(v, "queue_edits_stored", 1);
    if (original == NULL || messages_identify(v, original->value, original->value_size) != m)
        VERIFIER_FAIL(v, "the edited message %" PRIx64 " has lost its original body", m->id);
}

static void on_moved(struct queue_verifier *v, struct tracked_message *m, const struct arrival *a)
{
    const struct record_header *dead_queue = message_header(a->record, HEADER_DEAD_QUEUE);
    int64_t arrivals, departures;
    uint64_t store = store_of(a->owner);
    if (dead_queue != NULL) {
        char name[SIM_QUEUE_NAME_SIZE];
        snprintf(name, sizeof(name), "%.*s", (int)dead_queue->value_size, dead_queue->value);
        uint64_t source = source_id(v, name);
        arrivals = ++*tally(m, DEAD_ARRIVED, source, store);
        departures = *tally(m, DIED, source, 0);
    } else {
        arrivals = ++*tally(m, REDRIVE_ARRIVED, store, store);
        departures = *tally(m, REDRIVEN, store, 0);
        check_version(v, m, a->record);
    }
    if (m->source != NULL && m->original != m)
        ++*tally(m->original, PUBLISHED, m->original->id, store);
    verifier_count(v, dead_queue != NULL ? "queue_dead_letters_stored" : "queue_redrives_stored", 1);
    if (arrivals > departures)
        VERIFIER_FAIL(v,
                      "message %" PRIx64 " has departed %" PRId64 " times, but log %" PRIx64
                      " has stored %" PRId64 " %s copies",
                      m->id, departures, a->log_id, arrivals, dead_queue != NULL ? "dead" : "redriven");
}

/* The publisher's node stores the dead letter of a declined copy, so no move brings it. */
static void on_kept(struct queue_verifier *v, struct tracked_message *m, const struct arrival *a)
{
    const struct record_header *dead_queue = message_header(a->record, HEADER_DEAD_QUEUE);
    char name[SIM_QUEUE_NAME_SIZE];
    snprintf(name, sizeof(name), "%.*s", (int)dead_queue->value_size, dead_queue->value);
    if (m->to.exchange == BY_NAME || !had_route(v, m, name))
        VERIFIER_FAIL(v, "message %" PRIx64 " is a dead letter of %s, to which it had no route", m->id, name);
    if (++*tally(m, KEPT, source_id(v, name), store_of(a->owner)) > 1 && !may_be_repeated(m))
        VERIFIER_FAIL(v, "message %" PRIx64 " was declined once, and is stored twice in %s", m->id,
                      a->owner->name);
    if (m->source->transaction != NULL)
        transactors_note_effect(v, m->source->transaction);
    verifier_count(v, "queue_declines_kept", 1);
}

void messages_arrived(struct queue_verifier *v, struct tracked_message *m, const struct arrival *arrival)
{
    if (arrival->owner == NULL && (arrival->is_move || (m->source != NULL && !m->to.is_topic)))
        VERIFIER_FAIL(v, "message %" PRIx64 " was meant for a queue, but is stored in a topic", m->id);
    else if (arrival->is_move)
        on_moved(v, m, arrival);
    else if (m->source != NULL && arrival->owner != NULL &&
             message_header(arrival->record, HEADER_DEAD_QUEUE) != NULL)
        on_kept(v, m, arrival);
    else if (m->source != NULL)
        on_published(v, m, arrival);
}

static void check_redrives(struct queue_verifier *v, struct tracked_message *m, uint64_t queue_id)
{
    int64_t results = *tally(m, REDRIVE_ARRIVED, queue_id, queue_id);
    results += *tally(m, REDRIVE_REJECTED, queue_id, 0);
    if (results > *tally(m, REDRIVEN, queue_id, 0))
        VERIFIER_FAIL(v, "message %" PRIx64 " is reopened or rejected more often than it was redriven",
                      m->id);
}

void messages_reopened(struct queue_verifier *v, struct tracked_message *m, const struct definition *d,
                       uint64_t version)
{
    ++*tally(m, REDRIVE_ARRIVED, d->id, d->id);
    --*tally(m, VERSION_OWED, version, 0);
    verifier_count(v, "queue_redrives_reopened", 1);
    check_redrives(v, m, d->id);
}

void messages_redrive_rejected(struct queue_verifier *v, struct tracked_message *m,
                               const struct move_facts *move)
{
    ++*tally(m, REDRIVE_REJECTED, move->target_id, 0);
    verifier_count(v, "queue_redrives_rejected", 1);
    check_redrives(v, m, move->target_id);
}

/* Returns true if a redrive may find the record waiting in the queue: after a seek, or the redrive of another
 * copy. */
static bool may_be_waiting(const struct definition *d)
{
    return d != NULL && d->storage == QUEUE_ATTACHED &&
           (d->seek_limit > 0 || d->settings.dead_letter == DEAD_LETTER_EXCHANGE);
}

void messages_departed(struct queue_verifier *v, struct tracked_message *m, const struct move_facts *move)
{
    ++*(move->target_id != 0 ? tally(m, REDRIVEN, move->target_id, 0)
                             : tally(m, DIED, source_id(v, move->source->name), 0));
    if (move->target_id != 0)
        ++*tally(m, VERSION_OWED, move->version, 0);
    m->may_lose_bcc |= move->target_id == 0 && move->source->settings.dead_letter_routing_key != NULL;
}

static int64_t dead_letters_in(const struct queue_verifier *v, struct tracked_message *m,
                               const struct definition *source, const struct definition *target)
{
    return *tally(m, DEAD_ARRIVED, source_id(v, source->name), target->id);
}

/* Returns true if the dead-letter queue has all the copies that the source has settled. */
static bool reached_queue(struct queue_verifier *v, struct tracked_message *m,
                          const struct definition *source)
{
    int64_t arrivals = 0;
    for (size_t at = 0; at < catalog_count(&v->catalog); at++) {
        const struct definition *d = catalog_at(&v->catalog, at);
        if (strcmp(d->name, source->dead_letter_queue) == 0)
            arrivals += dead_letters_in(v, m, source, d);
    }
    return arrivals >= ++*tally(m, DEAD_COMPLETED, source->id, 0);
}

/* Returns true if every queue that was bound to the dead-letter exchange throughout the move has a copy. */
static bool reached_bindings(struct queue_verifier *v, struct tracked_message *m,
                             const struct move_facts *move)
{
    for (const struct route *r = v->catalog.routes; r < v->catalog.routes + v->catalog.route_count; r++) {
        const struct definition *d = r->to.exchange == BY_DEAD_LETTERS
                                         ? catalog_stable_target(&v->catalog, r, NULL, move->since_ns)
                                         : NULL;
        if (d != NULL && dead_letters_in(v, m, move->source, d) == 0)
            return false;
        verifier_count(v, "queue_dead_letters_routed", d != NULL);
    }
    return true;
}

void messages_move_ended(struct queue_verifier *v, struct tracked_message *m, const struct move_facts *move,
                         bool is_stored)
{
    bool is_correct;
    catalog_read_all(&v->catalog);
    if (move->target_id != 0) {
        int64_t completed = ++*tally(m, REDRIVE_COMPLETED, move->target_id, 0);
        is_correct =
            is_stored && (completed <= *tally(m, REDRIVE_ARRIVED, move->target_id, move->target_id) ||
                          may_be_waiting(catalog_find(&v->catalog, move->target_id)));
    } else if (move->is_dropped) {
        is_correct = !is_stored;
    } else if (move->source->settings.dead_letter == DEAD_LETTER_QUEUE) {
        is_correct = is_stored && reached_queue(v, m, move->source);
    } else {
        is_correct = reached_bindings(v, m, move);
    }
    if (!is_correct)
        VERIFIER_FAIL(v, "queue %s has %s the %s of message %" PRIx64 ", but a target does not have it",
                      move->source->name, is_stored ? "completed" : "dropped",
                      move->target_id != 0 ? "redrive" : "dead letter", m->id);
}
