/* An index of the queues that have a deliver subject, which follows the metadata and the interests. */
#include "node/base/id_map.h"
#include "node/config/config.h"
#include "node/frontend/nats/subjects/push_interests.h"
#include "node/frontend/nats/subjects/subjects_internal.h"
#include "node/frontend/nats/subjects/subscriber_access.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/session/access.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct push_interest {
    struct list node, changed_node;
    struct subject_trie_entry entry;
    uint64_t queue_id, generation;
    bool has_heartbeats, is_deleted;
    const char *group, *queue; /* Stored after the subject. `queue` is its name in ACLs. */
    char subject[];
};

struct push_interests {
    struct subjects *subjects;
    void (*changed)(void *data, uint64_t queue_id);
    void *data;
    uint64_t cursor; /* See metadata_read_changes. */
    const struct metadata *metadata;
    uint64_t generations;
    struct id_map by_queue;
    struct subject_trie by_subject;
    struct list all, to_report;
    struct list removed; /* Not in the index any more, and not reported yet. */
    struct env_task report;
    struct access_observer access;
    struct session session; /* The node's own. */
};

/* ---- the index ---- */

static void on_report(struct env_task *task);

static void report_later(struct push_interests *all, struct push_interest *a)
{
    if (list_empty(&a->changed_node))
        list_push(&all->to_report, &a->changed_node);
    env_defer(all->subjects->service->env, &all->report, on_report);
}

static void remove_push_interest(struct push_interests *all, struct push_interest *a)
{
    id_map_remove(&all->by_queue, a->queue_id);
    subject_trie_remove(&all->by_subject, &a->entry);
    list_remove(&a->changed_node);
    list_remove(&a->node);
    list_push(&all->removed, &a->node);
    env_defer(all->subjects->service->env, &all->report, on_report);
}

static struct push_interest *add_push_interest(struct push_interests *all, const struct queue_meta *q,
                                               const char *subject, const char *group)
{
    char queue[ACL_SCOPED_NAME_SIZE];
    acl_scoped_name(q->vhost, q->name, queue);
    struct push_interest *a = memory_zalloc(sizeof *a + strlen(subject) + strlen(group) + strlen(queue) + 3);
    char *end = stpcpy(a->subject, subject) + 1;
    a->group = strcpy(end, group);
    a->queue = strcpy(end + strlen(group) + 1, queue);
    a->queue_id = q->id;
    a->has_heartbeats = management_attribute(&q->management, "nats.idle_heartbeat") != NULL;
    a->generation = ++all->generations;
    list_init(&a->changed_node);
    list_push(&all->all, &a->node);
    id_map_add(&all->by_queue, q->id, a);
    subject_trie_add(&all->by_subject, a->subject, &a->entry);
    return a;
}

static void index_queue(void *data, const struct queue_meta *q)
{
    struct push_interests *all = data;
    if (q->storage != QUEUE_ATTACHED)
        return;
    const char *subject = q->settings.deliver_subject != NULL ? q->settings.deliver_subject : "";
    const char *group = management_attribute(&q->management, "nats.deliver_group");
    if (group == NULL || strlen(group) > SUBJECT_MAX)
        group = "";
    struct push_interest *a = id_map_find(&all->by_queue, q->id);
    if (a != NULL && (strcmp(a->subject, subject) != 0 || strcmp(a->group, group) != 0)) {
        remove_push_interest(all, a);
        a = NULL;
    }
    if (subject_is_valid(subject))
        report_later(all, a != NULL ? a : add_push_interest(all, q, subject, group));
}

static void follow_queue(void *data, uint64_t queue_id)
{
    struct push_interests *all = data;
    const struct queue_meta *q = metadata_queue_by_id(all->metadata, queue_id);
    struct push_interest *a = id_map_find(&all->by_queue, queue_id);
    if (q != NULL) {
        index_queue(all, q);
    } else if (a != NULL) {
        a->is_deleted = true;
        remove_push_interest(all, a);
    }
}

static void update_index(struct push_interests *all)
{
    if (view_whole_cluster(&all->session, ACL_DESCRIBE, &all->metadata) != 0 ||
        metadata_read_changes(all->metadata, &all->cursor, (struct change_visitor){.queue = follow_queue},
                              all))
        return;
    for (struct list *node = list_first(&all->all), *next; node != &all->all; node = next) {
        next = node->next;
        follow_queue(all, LIST_ITEM(node, struct push_interest, node)->queue_id);
    }
    metadata_each_queue(all->metadata, index_queue, all);
}

static struct push_interest *find_push_interest(struct service *s, uint64_t queue_id)
{
    struct push_interests *all = subjects_of(s) != NULL ? subjects_of(s)->push_interests : NULL;
    if (all == NULL)
        return NULL;
    update_index(all);
    return id_map_find(&all->by_queue, queue_id);
}

/* ---- reports ---- */

static bool is_member(const struct push_interests *all, const struct push_interest *a,
                      const struct interest *interest)
{
    return strcmp(interest->key.pattern, a->subject) == 0 && strcmp(interest->key.group, a->group) == 0 &&
           subject_is_readable(all->subjects->service, &interest->key, a->subject) &&
           subject_queue_is_readable(all->subjects->service, &interest->key, a->queue);
}

struct deletion {
    const struct push_interests *all;
    const struct push_interest *push_interest;
    bool has_successor;
};

static void on_successor(void *data, struct subject_trie_entry *entry)
{
    (void)entry;
    ((struct deletion *)data)->has_successor = true;
}

static void on_former_member(void *data, struct subject_trie_entry *entry)
{
    const struct deletion *d = data;
    const struct interest *interest = container_of(entry, struct interest, entry);
    if (interest->set->link != NULL || !is_member(d->all, d->push_interest, interest))
        return;
    LIST_FOR_EACH (node, &interest->subscriptions) {
        const struct subject_subscription *s = LIST_ITEM(node, struct subject_subscription, node);
        if (s->consumer_deleted != NULL)
            s->consumer_deleted(s->data);
    }
}

/* Each node notifies its own members. A client that gets heartbeats notices their end instead, and an error
 * would keep it from creating the consumer again. */
static void notify_members(struct push_interests *all, const struct push_interest *a)
{
    struct deletion d = {all, a, false};
    if (!a->is_deleted || a->has_heartbeats)
        return;
    subject_trie_match(&all->by_subject, a->subject, on_successor, &d);
    if (!d.has_successor)
        subject_trie_match(&all->subjects->trie, a->subject, on_former_member, &d);
}

static void report_removed(struct push_interests *all)
{
    while (!list_empty(&all->removed)) {
        struct push_interest *a = LIST_ITEM(list_first(&all->removed), struct push_interest, node);
        list_remove(&a->node);
        all->changed(all->data, a->queue_id);
        free(a);
    }
}

static void on_report(struct env_task *task)
{
    struct push_interests *all = container_of(task, struct push_interests, report);
    update_index(all);
    LIST_FOR_EACH (node, &all->removed)
        notify_members(all, LIST_ITEM(node, struct push_interest, node));
    report_removed(all);
    while (!list_empty(&all->to_report)) {
        struct push_interest *a = LIST_ITEM(list_first(&all->to_report), struct push_interest, changed_node);
        list_remove(&a->changed_node);
        all->changed(all->data, a->queue_id);
    }
}

void push_interests_review(struct service *s)
{
    struct push_interests *all = subjects_of(s)->push_interests;
    if (all != NULL)
        env_defer(s->env, &all->report, on_report);
}

static void on_access_changed(struct access_observer *observer)
{
    struct push_interests *all = container_of(observer, struct push_interests, access);
    LIST_FOR_EACH (node, &all->all)
        report_later(all, LIST_ITEM(node, struct push_interest, node));
}

struct interest_change {
    struct push_interests *all;
    const struct interest *interest;
    bool has_shrunk;
};

static void on_affected(void *data, struct subject_trie_entry *entry)
{
    const struct interest_change *change = data;
    struct push_interest *a = container_of(entry, struct push_interest, entry);
    if (!is_member(change->all, a, change->interest))
        return;
    if (change->has_shrunk)
        a->generation = ++change->all->generations;
    report_later(change->all, a);
}

void push_interests_note_interest(struct subjects *subjects, const struct interest *interest, bool has_shrunk)
{
    struct push_interests *all = subjects->push_interests;
    if (all != NULL && all->by_queue.count > 0 && subject_is_valid(interest->key.pattern))
        subject_trie_match(&all->by_subject, interest->key.pattern, on_affected,
                           &(struct interest_change){all, interest, has_shrunk});
}

/* ---- members ---- */

struct survey {
    const struct push_interests *all;
    const struct push_interest *push_interest;
    struct push_interest_state state;
    bool has_lower_node;
};

static void on_possible_member(void *data, struct subject_trie_entry *entry)
{
    struct survey *s = data;
    struct interest *interest = container_of(entry, struct interest, entry);
    const struct subject_link *link = interest->set->link;
    if (!is_member(s->all, s->push_interest, interest))
        return;
    s->state.has_members = true;
    s->state.is_full = s->state.is_full && subjects_interest_is_full(interest);
    if (link == NULL) {
        s->state.host =
            LIST_ITEM(list_first(&interest->subscriptions), struct subject_subscription, node)->session;
    } else {
        s->state.awaits_links |= subject_link_is_congested(link);
        s->has_lower_node |= subject_link_node_id(link) < s->all->subjects->service->config->node_id;
    }
}

struct push_interest_state push_interest_state(struct service *s, uint64_t queue_id)
{
    struct survey survey = {.push_interest = find_push_interest(s, queue_id), .state.is_full = true};
    if (survey.push_interest != NULL) {
        survey.all = subjects_of(s)->push_interests;
        subject_trie_match(&subjects_of(s)->trie, survey.push_interest->subject, on_possible_member, &survey);
    }
    survey.state.awaits_links &= survey.state.is_full;
    if (survey.has_lower_node)
        survey.state.host = NULL;
    return survey.state;
}

uint64_t push_interest_generation(struct service *s, uint64_t queue_id)
{
    const struct push_interest *a = find_push_interest(s, queue_id);
    return a != NULL ? a->generation : 0;
}

bool push_interest_send(struct service *s, uint64_t queue_id, struct subject_message message)
{
    const struct push_interest *a = find_push_interest(s, queue_id);
    if (a == NULL)
        return false;
    if (message.subject == NULL)
        message.subject = a->subject;
    return subjects_route(subjects_of(s),
                          &(struct subject_envelope){.address = a->subject, message, .queue = a->queue});
}

/* ---- life cycle ---- */

static void destroy_push_interests(struct push_interests *all)
{
    all->subjects->push_interests = NULL;
    while (!list_empty(&all->all))
        remove_push_interest(all, LIST_ITEM(list_first(&all->all), struct push_interest, node));
    report_removed(all);
    env_task_stop(all->subjects->service->env, &all->report);
    access_remove_observer(&all->access);
    id_map_close(&all->by_queue);
    free(all);
}

void push_interests_observe(struct service *s, void (*changed)(void *data, uint64_t queue_id), void *data)
{
    if (subjects_of(s) == NULL || (changed != NULL) == (subjects_of(s)->push_interests != NULL))
        return;
    if (changed == NULL) {
        destroy_push_interests(subjects_of(s)->push_interests);
        return;
    }
    struct push_interests *all = subjects_of(s)->push_interests = memory_alloc(sizeof *all);
    *all = (struct push_interests){subjects_of(s), changed, data, .access.changed = on_access_changed};
    session_init_internal(&all->session, &s->sessions);
    list_init(&all->all);
    list_init(&all->to_report);
    list_init(&all->removed);
    access_add_observer(&s->sessions, &all->access);
    push_interests_review(s);
}
