/* Notifies the observers of users, ACLs and quotas, and adds a session's identity to audit events. */
#include "node/service/access/access.h"
#include "node/cluster/cluster.h"

bool access_is_ready(const struct service *s)
{
    return cluster_access_ready(s->cluster);
}

void access_add_observer(struct service *s, struct access_observer *observer)
{
    queue_push(&s->access_observers, &observer->node);
}

void access_remove_observer(struct access_observer *observer)
{
    queue_remove(&observer->node);
}

void access_changed(struct service *s)
{
    /* Each observer returns to the service's queue before its callback, which may remove any observer. */
    struct queue pending;
    queue_move(&s->access_observers, &pending);
    while (!queue_empty(&pending)) {
        struct access_observer *observer = QUEUE_ENTRY(queue_first(&pending), struct access_observer, node);
        queue_remove(&observer->node);
        queue_push(&s->access_observers, &observer->node);
        observer->changed(observer);
    }
}

void access_audit(const struct session *session, struct audit_event event)
{
    if (event.user == NULL)
        event.user = session->user;
    event.address = session->peer;
    event.frontend = session->frontend;
    event.listener = session->listener;
    event.client_id = session->client_id;
    audit_record(session->service->audit, &event);
}
