/* The leader's side of QueueLocate: it reports to which partition each idempotency key was sent before, and
 * otherwise records where the router is sending it (decision 36).
 *
 * A location is only a hint about where to append. The partition that it names decides whether the message is
 * a duplicate, so the location of a message that was never stored rejects nothing. */
#include "node/consensus/raft_group.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/queue/engine_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* Another content follows a stored key only while that has this long to live. If the key expired before the
 * append, the message would be stored in a partition that does not belong to its own key. */
enum { APPEND_MARGIN_MS = 30000 };

struct locating {
    struct list node;
    struct queue_engine *engine; /* NULL once the result is sent. */
    struct recipient from;
    enum id_kind kind;
    struct dedup_check stored, located;
    unsigned searches;    /* Those of the two that are pending. */
    struct id_ring added; /* The new locations, whose commit the result awaits. */
    struct read_index_req confirmation;
    bool is_confirming;
    size_t count;
    uint64_t locations[]; /* Those of the request, and then those of the result. */
};

static void finish(struct locating *l, int status)
{
    Flotilla__QueueResult result = FLOTILLA__QUEUE_RESULT__INIT;
    result.error = status;
    if (status == ERR_LIMIT_REACHED)
        result.message = (char *)(uintptr_t)limit_message(l->engine->replica.log->env, LIMIT_IDS_IN_MEMORY);
    result.locations = l->locations;
    result.n_locations = status == 0 ? l->count : 0;
    engine_send_result(l->engine, &l->from, &result);

    list_remove(&l->node);
    dedup_check_close(&l->stored);
    dedup_check_close(&l->located);
    id_ring_clear(&l->added);
    l->engine = NULL;
    if (!l->is_confirming)
        free(l);
}

static void on_confirmed(struct read_index_req *req, int status)
{
    struct locating *l = container_of(req, struct locating, confirmation);
    l->is_confirming = false;
    if (l->engine != NULL)
        finish(l, status);
    else
        free(l);
}

/* A deposed leader lacks the newest keys and locations. Without a commit, nothing else would reveal that. */
static int confirm_leadership(struct locating *l)
{
    struct queue_log *log = l->engine->replica.log;
    int status = log->ops->read_index(log, &l->confirmation, on_confirmed);
    l->is_confirming = status == 0;
    return status;
}

/* Returns 1 if this partition has the key, 0 if it has not, or ERR_QUEUE_LOADING. */
static int is_stored_here(const struct locating *l, size_t position, int64_t window_ms)
{
    struct dedup *d = l->engine->dedup[l->kind];
    struct recent_id id;
    int status = dedup_find(d, window_ms, &l->stored, position, &id);
    if (status == 1 && !location_has_content(l->locations[position], id.nonce))
        status = dedup_find(d, window_ms - APPEND_MARGIN_MS, &l->stored, position, &id);
    return status;
}

/* Replaces the requested location with the result. Returns 0 or ERR_QUEUE_LOADING. */
static int locate(struct locating *l, size_t position, int64_t window_ms)
{
    const uint32_t here = l->engine->replica.log->partition;
    uint64_t *location = &l->locations[position];
    int status = is_stored_here(l, position, window_ms);
    if (status != 0) {
        *location = location_of(*location, here);
        return status < 0 ? status : 0;
    }
    struct recent_id id;
    status =
        dedup_find(l->engine->dedup[id_kind_of_locations(l->kind)], window_ms, &l->located, position, &id);
    if (status < 0)
        return status;
    const struct recent_id *earlier = status == 1 ? &id : id_ring_find(&l->added, id.digest);
    /* A key that is sent to this partition needs no location, because its append stores it here. */
    if (earlier == NULL && location_partition(*location) != here) {
        id.offset = id_ring_count(&l->added);
        id.nonce = *location;
        id_ring_push(&l->added, id);
    }
    *location = earlier != NULL ? earlier->nonce : 0;
    return 0;
}

/* State entries may use the disk's reserve, but a message that cannot be stored must not. */
static int propose(struct locating *l, int64_t window_ms)
{
    const struct queue_engine_runtime *runtime = l->engine->replica.runtime;
    const struct queue_log *log = l->engine->replica.log;
    if (runtime->role(runtime->data) != ROLE_PRIMARY)
        return ERR_NOT_PRIMARY;
    if (runtime->lacks_space != NULL && runtime->lacks_space(runtime->data, log->id))
        return ERR_READ_ONLY;
    /* The storage quota rejects the append too, and only that can tell a subscriber's from the sender's. */
    if ((runtime->admit_move != NULL &&
         runtime->admit_move(runtime->data, log->id, l->count * sizeof(struct recent_id)) != 0) ||
        env_sabotaged(log->env, SABOTAGE_LOCATION_UNRECORDED))
        return confirm_leadership(l);
    return dedup_add_locations(l->engine->dedup[id_kind_of_locations(l->kind)], window_ms, &l->added);
}

static void end_search(struct locating *l)
{
    if (--l->searches > 0)
        return;
    const int64_t window_ms = engine_key_window_ms(l->engine, l->kind);
    int status = 0;
    for (size_t i = 0; i < l->count && status == 0; i++)
        status = locate(l, i, window_ms);
    if (status == 0)
        status = id_ring_count(&l->added) > 0 ? propose(l, window_ms) : confirm_leadership(l);
    if (status != 0)
        finish(l, status);
}

static void on_stored_searched(struct id_search *search)
{
    end_search(container_of(search, struct locating, stored.search));
}

static void on_located_searched(struct id_search *search)
{
    end_search(container_of(search, struct locating, located.search));
}

void locations_receive(struct queue_engine *e, const struct recipient *from,
                       const Flotilla__QueueLocate *request)
{
    const bool is_valid = e->replica.log->ops->read_index != NULL &&
                          request->n_locations <= LOCATIONS_PER_ENTRY_MAX &&
                          request->digests.len == request->n_locations * ID_DIGEST_SIZE;
    const size_t count = is_valid ? request->n_locations : 0;
    struct locating *l = memory_alloc(sizeof *l + count * sizeof *l->locations);
    *l = (struct locating){.engine = e,
                           .from = *from,
                           .kind = request->is_for_jobs ? ID_OF_JOB : ID_OF_REQUEST,
                           .added.env = e->replica.log->env,
                           .count = count};
    list_push(&e->locatings, &l->node);
    if (count == 0) {
        finish(l, ERR_INVALID_ARGUMENT);
        return;
    }
    memcpy(l->locations, request->locations, count * sizeof *l->locations);

    l->searches = 1;
    l->searches += !dedup_search_start(engine_dedup(e, l->kind), &l->stored, request->digests.data, count,
                                       on_stored_searched);
    l->searches += !dedup_search_start(engine_dedup(e, id_kind_of_locations(l->kind)), &l->located,
                                       request->digests.data, count, on_located_searched);
    end_search(l);
}

void locations_entry_applied(struct queue_engine *e)
{
    for (struct list *node = list_first(&e->locatings); node != &e->locatings;) {
        struct locating *l = LIST_ITEM(node, struct locating, node);
        node = node->next;
        if (l->searches == 0 && !l->is_confirming &&
            !dedup_is_proposed(e->dedup[id_kind_of_locations(l->kind)], id_ring_at(&l->added, 0)->digest))
            finish(l, 0);
    }
}

void locations_reject_all(struct queue_engine *e)
{
    while (!list_empty(&e->locatings))
        finish(LIST_ITEM(list_first(&e->locatings), struct locating, node), ERR_NOT_LEADER);
}
