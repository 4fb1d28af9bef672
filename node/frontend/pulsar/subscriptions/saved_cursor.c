/* A saved cursor carries a reader's seek, or its start at the end or at an age, to its next subscribe.
 * That may reach any node, so the saved cursor is in the cluster metadata
 * (node/cluster/metadata/queues/saved_cursors.h).
 *
 * The client sends the same start with each subscribe until it has read a message, so the saved cursor stays
 * until the client shows progress. The first subscribe *takes* it, and from then on it applies only to that
 * start. */
#include "node/env/sabotage.h"
#include "node/frontend/pulsar/subscriptions/consumer.h"
#include "node/session/creators.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <sodium.h>
#include <stdio.h>
#include <string.h>

/* The time for which a saved cursor is safe from eviction. A node that fails cannot report the disconnect. */
enum { DISCONNECTED_MS = 2 * 60 * 1000, CONNECTED_MS = 7 * 24 * 60 * 60 * 1000 };

static uint64_t hash(uint64_t seed, const char *text)
{
    unsigned char key[crypto_generichash_KEYBYTES_MIN] = {0}, digest[crypto_generichash_BYTES_MIN];
    store_be64(key, seed);
    crypto_generichash(digest, sizeof digest, (const unsigned char *)text, strlen(text), key, sizeof key);
    return load_be64(digest);
}

void saved_cursor_init(struct topic_consumer *c)
{
    const struct topic_consumer_options *o = &c->options;
    Flotilla__SavedCursor *record = &c->saved_cursor.record;
    flotilla__saved_cursor__init(record);
    record->user = hash(0, c->session.user);
    record->consumer = hash(hash(hash(o->reader_id, o->reader_name) + o->partition, o->topic), o->name);
    record->start = o->start;
    record->start_at = o->start_at;
    c->siblings.hash = hash(hash(0, o->reader_name), o->name);
}

static const Flotilla__SavedCursor *find_stored(const struct topic_consumer *c)
{
    return view_saved_cursor(c->session.service, &c->saved_cursor.record);
}

static void on_stored(struct cluster_op *op)
{
    struct saved_cursor *b = container_of(op, struct saved_cursor, op);
    b->is_storing = false;
    /* A conflict is with the client's previous connection, so a retry succeeds. */
    b->cb(b, op->status == ERR_CONFLICT ? ERR_QUEUE_LOADING : op->status);
}

/* A new version keeps the client's earlier connections from releasing the saved cursor. */
static uint64_t new_version(const struct topic_consumer *c)
{
    return env_random(c->session.service->env) | 1;
}

/* A `lifetime_ms` of 0 deletes the saved cursor. */
static void store(struct saved_cursor *b, const struct topic_consumer *c, uint64_t expected_version,
                  int64_t lifetime_ms)
{
    b->is_storing = true;
    saved_cursors_store(&c->session, &b->op, &b->record, expected_version, lifetime_ms, on_stored);
}

void saved_cursor_put(struct saved_cursor *b, const struct topic_consumer *c, const struct topic_call *seek,
                      saved_cursor_cb cb)
{
    *b = (struct saved_cursor){.record = FLOTILLA__SAVED_CURSOR__INIT, .cb = cb};
    b->record.user = c->saved_cursor.record.user;
    b->record.consumer = c->saved_cursor.record.consumer;
    b->record.offset = seek->offset;
    b->record.request_id = seek->id;
    b->record.version = new_version(c);
    store(b, c, 0, DISCONNECTED_MS);
}

bool saved_cursor_is_in_use(const struct topic_consumer *c)
{
    const Flotilla__SavedCursor *stored = find_stored(c);
    return stored != NULL && stored->expires_ms - service_time_ms(c->session.service) >
                                 (stored->is_taken ? 2 * DISCONNECTED_MS : 0);
}

void saved_cursor_put_start(struct topic_consumer *c, int64_t offset, saved_cursor_cb cb)
{
    struct saved_cursor *b = &c->saved_cursor;
    b->cb = cb;
    b->record.is_taken = true;
    b->record.offset = offset;
    b->record.request_id = c->options.request_id + 1; /* A restarted application may repeat this request. */
    b->record.version = new_version(c);
    store(b, c, 0, CONNECTED_MS);
}

/* Returns false for a subscribe that the client has abandoned before the seek, and for that of a restarted
 * application with the same names. Clients number their requests from 0 or from a random start. */
static bool follows_seek(const struct topic_consumer *c, const Flotilla__SavedCursor *stored)
{
    return c->options.request_id - stored->request_id <= UINT32_MAX;
}

static void on_caught_up(struct cluster_op *op)
{
    struct topic_consumer *c = container_of(op, struct topic_consumer, saved_cursor.op);
    struct saved_cursor *b = &c->saved_cursor;
    const Flotilla__SavedCursor *stored = op->status == 0 && !c->is_finished ? find_stored(c) : NULL;
    if (stored == NULL || (!follows_seek(c, stored) && saved_cursor_is_in_use(c))) {
        b->cb(b, op->status);
        return;
    }
    bool has_same_start = stored->start == b->record.start && stored->start_at == b->record.start_at;
    b->record.is_taken =
        follows_seek(c, stored) &&
        (!stored->is_taken ||
         (has_same_start && !env_sabotaged(c->session.service->env, SABOTAGE_PULSAR_SEEK_FORGOTTEN)));
    b->record.version = new_version(c);
    b->record.offset = stored->offset;
    b->record.request_id = stored->request_id;
    store(b, c, stored->version, b->record.is_taken ? CONNECTED_MS : 0);
}

void saved_cursor_take(struct topic_consumer *c, saved_cursor_cb cb)
{
    c->saved_cursor.cb = cb;
    saved_cursors_catch_up(c->session.service, &c->saved_cursor.op, on_caught_up);
}

static void on_released(struct saved_cursor *b, int status)
{
    (void)status; /* It expires otherwise. */
    topic_consumer_unref(container_of(b, struct topic_consumer, saved_cursor));
}

/* Returns true for the saved cursor of a seek that the client has given up on before it opened this consumer,
 * or whose application has ended. */
static bool is_abandoned(const struct topic_consumer *c, const Flotilla__SavedCursor *stored)
{
    return !stored->is_taken &&
           (follows_seek(c, stored) || stored->expires_ms < service_time_ms(c->session.service));
}

void saved_cursor_release(struct topic_consumer *c, bool is_needed)
{
    if (c->options.subscription != NULL || c->saved_cursor.is_storing || c->session.service->is_stopped)
        return;
    const Flotilla__SavedCursor *stored = find_stored(c);
    if (stored == NULL ||
        (stored->version != c->saved_cursor.record.version && (is_needed || !is_abandoned(c, stored))))
        return;
    c->references++;
    c->saved_cursor.cb = on_released;
    store(&c->saved_cursor, c, stored->version, is_needed ? DISCONNECTED_MS : 0);
}
