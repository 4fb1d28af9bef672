/* Shows a session the definitions that it may describe; see definitions.h. */
#include "node/queue/routing/declined.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/definition_op.h"
#include <string.h>

struct listing {
    const struct session *session;
    const char *vhost;
    void *data;
    union {
        void (*vhost)(void *data, const char *vhost);
        void (*queue)(void *data, const struct queue_meta *q);
        void (*exchange)(void *data, const struct exchange_meta *e);
        void (*binding)(void *data, const struct binding_meta *b);
    } each;
};

static bool is_visible(const struct session *session, enum acl_resource resource, const char *vhost,
                       const char *name)
{
    return permits_in_vhost(session, ACL_DESCRIBE, resource, vhost, name);
}

const struct queue_meta *view_queue(const struct session *session, uint64_t queue_id)
{
    const struct queue_meta *q = metadata_queue_by_id(view_metadata(session->service), queue_id);
    return q != NULL && is_visible(session, ACL_QUEUE, q->vhost, q->name) ? q : NULL;
}

const struct queue_meta *view_opened_queue(const struct service *s, uint64_t queue_id)
{
    return metadata_queue_by_id(view_metadata(s), queue_id);
}

bool view_has_queue(const struct service *s, const char *vhost, const char *name)
{
    return metadata_queue(view_metadata(s), vhost, name) != NULL;
}

bool view_queue_by_name(const struct session *session, const char *vhost, const char *name,
                        const struct queue_meta **q)
{
    if (!is_visible(session, ACL_QUEUE, vhost, name))
        return false;
    *q = metadata_queue(view_metadata(session->service), vhost, name);
    return true;
}

bool view_dead_letter_queue(const struct session *session, const struct queue_meta *q,
                            char name[QUEUE_NAME_MAX + 1])
{
    const struct queue_meta *keeper;
    if (queue_dead_letter_target(q, name))
        return true;
    if (q->settings.dead_letter != DEAD_LETTER_DROP || !declined_are_kept(q))
        return false;
    queue_dead_letter_name(q->name, &(struct queue_settings){0}, name);
    return view_queue_by_name(session, q->vhost, name, &keeper) && keeper != NULL;
}

const struct exchange_meta *view_exchange(const struct session *session, const char *vhost, const char *name)
{
    const struct exchange_meta *e = metadata_exchange(view_metadata(session->service), vhost, name);
    return e != NULL && is_visible(session, ACL_EXCHANGE, vhost, name) ? e : NULL;
}

bool vhost_is_listed(const struct session *session, const char *vhost)
{
    return strcmp(vhost, VHOST_DEFAULT) == 0 || is_visible(session, ACL_QUEUE, vhost, ACL_WILDCARD) ||
           authorize_permits(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
}

static void list_vhost(void *data, const char *vhost)
{
    const struct listing *l = data;
    if (vhost_is_listed(l->session, vhost))
        l->each.vhost(l->data, vhost);
}

void view_each_vhost(const struct session *session, void (*each)(void *data, const char *vhost), void *data)
{
    struct listing l = {session, NULL, data, {.vhost = each}};
    metadata_each_vhost(view_metadata(session->service), list_vhost, &l);
}

void view_each_vhost_name(const struct service *s, void (*each)(void *data, const char *vhost), void *data)
{
    metadata_each_vhost(view_metadata(s), each, data);
}

uint64_t view_created_queues(const struct service *s)
{
    return metadata_added_queues(view_metadata(s));
}

static void list_queue(void *data, const struct queue_meta *q)
{
    const struct listing *l = data;
    if (is_visible(l->session, ACL_QUEUE, q->vhost, q->name))
        l->each.queue(l->data, q);
}

void view_each_queue(const struct session *session, const char *vhost,
                     void (*each)(void *data, const struct queue_meta *q), void *data)
{
    struct listing l = {session, vhost, data, {.queue = each}};
    metadata_each_queue_of_vhost(view_metadata(session->service), vhost, list_queue, &l);
}

void view_each_dead_letter_source(const struct session *session, const char *vhost, const char *target,
                                  void (*each)(void *data, const struct queue_meta *q), void *data)
{
    struct listing l = {session, vhost, data, {.queue = each}};
    metadata_each_dead_letter_source(view_metadata(session->service), vhost, target, list_queue, &l);
}

void view_each_queue_of_topic(const struct session *session, const uint8_t topic_id[TOPIC_ID_SIZE],
                              void (*each)(void *data, const struct queue_meta *q), void *data)
{
    struct listing l = {session, NULL, data, {.queue = each}};
    metadata_each_queue_of_topic(view_metadata(session->service), topic_id, list_queue, &l);
}

static void list_exchange(void *data, const struct exchange_meta *e)
{
    const struct listing *l = data;
    if (is_visible(l->session, ACL_EXCHANGE, e->vhost, e->name))
        l->each.exchange(l->data, e);
}

void view_each_exchange(const struct session *session, const char *vhost,
                        void (*each)(void *data, const struct exchange_meta *e), void *data)
{
    struct listing l = {session, vhost, data, {.exchange = each}};
    metadata_each_exchange(view_metadata(session->service), vhost, list_exchange, &l);
}

static void list_binding(void *data, const struct binding_meta *b)
{
    const struct listing *l = data;
    if (is_visible(l->session, b->to_exchange ? ACL_EXCHANGE : ACL_QUEUE, l->vhost, b->destination))
        l->each.binding(l->data, b);
}

static void list_bindings_of(void *data, const struct exchange_meta *source)
{
    struct listing *l = data;
    metadata_each_binding(view_metadata(l->session->service), source, list_binding, l);
}

struct inbound_listing {
    struct listing *listing;
    const char *source;
};

static void list_inbound_binding(void *data, const struct binding_meta *b)
{
    const struct inbound_listing *in = data;
    if ((in->source == NULL || strcmp(in->source, b->source) == 0) &&
        is_visible(in->listing->session, ACL_EXCHANGE, in->listing->vhost, b->source))
        list_binding(in->listing, b);
}

void view_each_binding(const struct session *session, const char *vhost, const char *source,
                       const char *queue, void (*each)(void *data, const struct binding_meta *b), void *data)
{
    struct listing l = {session, vhost, data, {.binding = each}};
    const struct exchange_meta *e;
    if (queue != NULL)
        metadata_each_binding_to(view_metadata(session->service), vhost, queue, list_inbound_binding,
                                 &(struct inbound_listing){&l, source});
    else if (source == NULL)
        view_each_exchange(session, vhost, list_bindings_of, &l);
    else if ((e = view_exchange(session, vhost, source)) != NULL)
        list_bindings_of(&l, e);
}
