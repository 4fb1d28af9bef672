/* Sends a message with an idempotency key to the partitions that know the key (key_locator.h). The message is
 * held until each of its queues with several partitions has responded. */
#include "node/service/queue_router/key_locator.h"
#include "node/service/queues/publish/publisher_internal.h"
#include "proto/partitioner.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct queue_location {
    struct key_locate_req req;
    struct publisher_message *message;
    bool is_pending;
    int status;
    char *error;
};

static struct key_rule rule_of(struct publisher_message *m, const struct publication *pub,
                               const struct placement *placement)
{
    if (m->append.fingerprint == 0)
        m->append.fingerprint =
            key_rule_of(m->router->service, pub->key_scope, &placement->record).fingerprint;
    return (struct key_rule){pub->key_scope, m->append.fingerprint};
}

/* Returns the topic whose partitions must be asked for the target, or NULL. */
static const struct topic_meta *topic_to_ask(const struct queue_router *r, const struct append_target *target,
                                             struct key_rule rule)
{
    if (target->id_check != (rule.scope == KEY_OF_JOB ? ID_CHECK_JOB : ID_CHECK_KEY))
        return NULL;
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), target->queue_id);
    if (q->storage == QUEUE_ATTACHED || q->storage == QUEUE_TRANSIENT) /* These have one log for sends. */
        return NULL;
    const struct topic_meta *topic = metadata_topic_by_id(router_metadata(r), q->topic_id);
    return key_locate_is_needed(r->service, topic, rule) ? topic : NULL;
}

static void on_located(struct key_locate_req *req, int status, const char *text)
{
    struct queue_location *l = container_of(req, struct queue_location, req);
    struct publisher *p = l->message->publisher;
    l->is_pending = false;
    l->status = status;
    l->error = status != 0 ? memory_strdup(text) : NULL;
    p->pending_locations--;
    l->message->pending_locations--;
    /* Only a check can be pending besides, and its end places the messages too. */
    const bool frees_first =
        l->message->pending_locations == 0 && &l->message->held_node == list_first(&p->held);
    if ((frees_first || p->pending_locations == 0) && publish_check_is_empty(&p->check))
        publisher_place_held(p);
}

void publisher_locate_key(struct publisher_message *m, const struct placement *placement)
{
    if (!m->copy->has_idempotency_key)
        return;
    const struct key_rule rule = rule_of(m, m->copy, placement);
    for (size_t i = 0; i < placement->target_count; i++) {
        const struct append_target *target = &placement->targets[i];
        const struct topic_meta *topic = topic_to_ask(m->router, target, rule);
        if (topic == NULL || id_map_find(&m->locations, target->queue_id) != NULL)
            continue;
        const struct record_header *id = message_dedup_id(&placement->record);
        struct queue_location *l = memory_alloc(sizeof *l);
        *l = (struct queue_location){
            .req = {rule, .spread = partition_for_key(id->value, id->value_size, PARTITION_HASHES),
                    .partition = target->partition, .cb = on_located},
            .message = m,
            .is_pending = true};
        id_digest(id->value, id->value_size, l->req.digest);
        id_map_add(&m->locations, target->queue_id, l);
        m->pending_locations++;
        m->publisher->pending_locations++;
        publisher_message_charge(m, sizeof *l);
        key_locate(m->router->service, &l->req, topic, &placement->record);
    }
}

int publisher_apply_locations(struct publisher_message *m, const struct publication *pub,
                              struct placement *placement)
{
    if (!pub->has_idempotency_key)
        return 0;
    const struct key_rule rule = rule_of(m, pub, placement);
    for (size_t i = 0; i < placement->target_count; i++) {
        struct append_target *target = &placement->targets[i];
        const struct topic_meta *topic = topic_to_ask(m->router, target, rule);
        const struct queue_location *l = topic != NULL ? id_map_find(&m->locations, target->queue_id) : NULL;
        if (topic == NULL)
            continue;
        if (l == NULL || l->is_pending)
            return VERDICT_UNKNOWN;
        if (l->status != 0) {
            placement->error = l->error;
            return l->status;
        }
        target->partition = l->req.partition;
        target->log_id = topic->partitions[target->partition].raft_group_id;
    }
    return 0;
}

void publisher_forget_locations(struct publisher_message *m)
{
    if (m->locations.count == 0)
        return;
    size_t cursor = 0;
    for (struct queue_location *l; (l = id_map_next(&m->locations, &cursor)) != NULL;) {
        key_locate_stop(&l->req);
        free(l->error);
        free(l);
    }
    id_map_close(&m->locations);
    m->locations = (struct id_map){0};
    m->publisher->pending_locations -= m->pending_locations;
    m->pending_locations = 0;
}
