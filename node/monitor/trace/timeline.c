/* Orders and connects the messages of a trace; see timeline.h. */
#include "node/monitor/trace/timeline.h"
#include <stdlib.h>
#include <string.h>

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static bool equals(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static uint64_t death_count(const Flotilla__Trace__Message *m)
{
    uint64_t count = 0;
    for (size_t i = 0; i < m->n_deaths; i++)
        count += (uint64_t)m->deaths[i]->count;
    return count;
}

/* Returns a number that grows with every move of a message. */
static uint64_t stage_of(const Flotilla__Trace__Message *m)
{
    return 2 * death_count(m) + !equals(m->event, TRACE_DEAD_LETTERED);
}

static int compare_logs(const Flotilla__Trace__Message *a, const Flotilla__Trace__Message *b)
{
    int order = strcmp(a->vhost, b->vhost);
    if (order == 0)
        order = strcmp(a->name, b->name);
    return order != 0 ? order : COMPARE(a->partition, b->partition);
}

static int compare_messages(const void *left, const void *right)
{
    const Flotilla__Trace__Message *a = *(Flotilla__Trace__Message *const *)left;
    const Flotilla__Trace__Message *b = *(Flotilla__Trace__Message *const *)right;
    int order = COMPARE(a->timestamp_ms, b->timestamp_ms);
    if (order == 0)
        order = COMPARE(stage_of(a), stage_of(b));
    if (order == 0)
        order = compare_logs(a, b);
    return order != 0 ? order : COMPARE(a->offset, b->offset);
}

static bool has_unknown_end(const Flotilla__Trace__Message *m)
{
    return m->n_queues == 1 && equals(m->queues[0]->state, TRACE_UNKNOWN);
}

static bool was_relocated_to(const Flotilla__Trace__Message *m, const Flotilla__Trace__Message *copy)
{
    return copy->is_relocated && (m->is_absent || m->digest == copy->digest) &&
           m->timestamp_ms == copy->timestamp_ms && compare_logs(m, copy) == 0 &&
           (has_unknown_end(m) || (has_unknown_end(copy) && copy->queues[0]->n_events == 0));
}

/* Keeps the one with the state. After the end, that is the original if the message has kept its offset. */
static void merge_relocated(Flotilla__Trace__PeerResponse *found)
{
    size_t kept = 0;
    for (size_t i = 0; i < found->n_messages; i++) {
        size_t at = 0;
        while (at < kept && !was_relocated_to(found->messages[at], found->messages[i]))
            at++;
        if (at == kept || has_unknown_end(found->messages[at]))
            found->messages[at] = found->messages[i];
        kept += at == kept;
    }
    found->n_messages = kept;
}

void timeline_arrange(struct findings *f)
{
    if (f->found.n_messages == 0)
        return;
    qsort(f->found.messages, f->found.n_messages, sizeof(*f->found.messages), compare_messages);
    merge_relocated(&f->found);
}

/* ---- groups ---- */

static bool is_in_partition(const Flotilla__Trace__Message *m, const Flotilla__Trace__Partition *p)
{
    return m->partition == p->index && m->vhost[0] == '\0' && equals(m->name, p->topic);
}

static size_t position_of(const Flotilla__Trace__PeerRequest *request, const Flotilla__Trace__Message *m)
{
    size_t at = 0;
    while (at < request->n_partitions && !is_in_partition(m, request->partitions[at]))
        at++;
    return at;
}

void timeline_list_partitions(struct findings *f, Flotilla__Trace__PeerRequest *request)
{
    for (size_t i = 0; i < f->found.n_messages; i++) {
        const Flotilla__Trace__Message *m = f->found.messages[i];
        if (m->vhost[0] != '\0' || position_of(request, m) < request->n_partitions)
            continue;
        Flotilla__Trace__Partition *p = findings_allocate(f, sizeof(*p));
        flotilla__trace__partition__init(p);
        p->topic = m->name;
        p->index = m->partition;
        request->partitions = findings_grow(f, request->partitions, request->n_partitions);
        request->partitions[request->n_partitions++] = p;
    }
}

static int compare_commits(const void *a, const void *b)
{
    return strcmp((*(Flotilla__Trace__Commit *const *)a)->group,
                  (*(Flotilla__Trace__Commit *const *)b)->group);
}

void timeline_add_groups(struct findings *f, const Flotilla__Trace__PeerRequest *request)
{
    size_t added = 0;
    if (f->found.n_commits == 0)
        return;
    qsort(f->found.commits, f->found.n_commits, sizeof(*f->found.commits), compare_commits);
    for (size_t i = 0; i < f->found.n_messages; i++) {
        Flotilla__Trace__Message *m = f->found.messages[i];
        size_t position = position_of(request, m);
        for (size_t k = 0; k < f->found.n_commits; k++) {
            const Flotilla__Trace__Commit *commit = f->found.commits[k];
            if (commit->partition != position)
                continue;
            if (added++ == TRACE_COMMITS_MAX) {
                findings_add_problem(f, TOO_MANY_GROUPS);
                return;
            }
            m->groups = findings_grow(f, m->groups, m->n_groups);
            Flotilla__Trace__Group *group = m->groups[m->n_groups++] = findings_allocate(f, sizeof(*group));
            flotilla__trace__group__init(group);
            group->name = commit->group;
            group->passed = commit->offset > m->offset;
        }
    }
}
