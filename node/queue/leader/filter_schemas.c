#include "node/queue/leader/filter_schemas.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { PERMITTED_IDS = 8, POLL_MIN_MS = 1, POLL_MAX_MS = 100 };

/* The parts of the metadata on which verdicts depend. */
struct basis {
    struct content_promises promises;
    size_t registry_bytes;
    int64_t unused_ids; /* Changes when a schema is deleted. */
    uint64_t access_version;
};

struct filter_schemas {
    struct leader *leader;
    uint64_t queue_id;
    bool has_user, is_internal;
    Flotilla__Author user; /* Owns its strings. */

    uint64_t version, queues_version; /* Of the metadata that `basis` is from. */
    struct basis basis;
    uint64_t epoch;
    bool has_found, has_missed;       /* In this epoch. */
    int32_t permitted[PERMITTED_IDS]; /* In this version. A check may visit many subjects. */

    int64_t current_end; /* A catch-up has followed the records below it. */
    int64_t awaited_end; /* The same, once `ticket` is complete. */
    uint64_t ticket;     /* 0 if none is pending. */
    uint64_t asked_ns;
    struct env_timer poll;
};

static const struct queue_engine_runtime *runtime_of(const struct filter_schemas *s)
{
    return s->leader->replica->runtime;
}

static const struct metadata *metadata_of(const struct filter_schemas *s)
{
    return runtime_of(s)->metadata(runtime_of(s)->data);
}

static void read_basis(struct filter_schemas *s, const struct metadata *m)
{
    s->version = metadata_version(m);
    s->queues_version = metadata_queues_version(m);
    s->basis = (struct basis){
        queue_promises(m, metadata_queue_by_id(m, s->queue_id)), metadata_schema_bytes(m),
        metadata_schema_last_id(m) - (int64_t)metadata_schema_count(m), metadata_access_version(m)};
    memset(s->permitted, 0, sizeof s->permitted);
}

struct filter_schemas *filter_schemas_create(struct leader *l, uint64_t queue_id,
                                             const Flotilla__FilterUser *user)
{
    struct filter_schemas *s = memory_alloc(sizeof(*s));
    *s = (struct filter_schemas){l, queue_id, .has_user = user != NULL, .user = FLOTILLA__AUTHOR__INIT};
    if (user != NULL) {
        s->is_internal = user->is_internal;
        s->user.user = memory_strdup(user->name);
        s->user.roles = memory_strdup(user->roles);
        s->user.peer = memory_strdup(user->peer);
    }
    read_basis(s, metadata_of(s));
    return s;
}

void filter_schemas_destroy(struct filter_schemas *s)
{
    if (s == NULL)
        return;
    env_timer_stop(s->leader->log->env, &s->poll);
    if (s->has_user) {
        free(s->user.user);
        free(s->user.roles);
        free(s->user.peer);
    }
    free(s);
}

uint64_t filter_schemas_refresh(struct filter_schemas *s)
{
    const struct metadata *m = metadata_of(s);
    if (s->version == metadata_version(m) && s->queues_version == metadata_queues_version(m))
        return s->epoch;
    if (metadata_version(m) < s->version) /* A node that stops has empty metadata. */
        s->current_end = 0;
    const struct basis old = s->basis, *new = &s->basis;
    read_basis(s, m);
    const bool has_other_rights = old.access_version != new->access_version;
    if (memcmp(&old.promises, &new->promises, sizeof old.promises) != 0 ||
        (s->has_missed && (has_other_rights || old.registry_bytes != new->registry_bytes)) ||
        (s->has_found && (has_other_rights || old.unused_ids != new->unused_ids))) {
        s->epoch++;
        s->has_found = s->has_missed = false;
    }
    return s->epoch;
}

struct content_promises filter_schemas_promises(const struct filter_schemas *s)
{
    return s->basis.promises;
}

static bool may_read(const void *data, int32_t id)
{
    const struct filter_schemas *s = data;
    if (s->is_internal || s->permitted[id % PERMITTED_IDS] == id)
        return true;
    const struct queue_meta *q = s->has_user ? NULL : metadata_queue_by_id(metadata_of(s), s->queue_id);
    const Flotilla__Author *author = s->has_user ? &s->user : q != NULL ? q->topic_author : NULL;
    return runtime_of(s)->may_read_schema(runtime_of(s)->data, author, id);
}

struct found_schema filter_schemas_find(struct filter_schemas *s, int32_t id)
{
    const struct found_schema found =
        schema_look_up(runtime_of(s)->compiler, metadata_of(s), id, may_read, s);
    if (found.unit != NULL)
        s->permitted[id % PERMITTED_IDS] = id;
    s->has_found |= found.fault == CONTENT_READABLE;
    s->has_missed |= found.fault != CONTENT_READABLE;
    return found;
}

static void on_poll(struct env_timer *timer)
{
    leader_wake(container_of(timer, struct filter_schemas, poll)->leader);
}

bool filter_schemas_are_current(struct filter_schemas *s, int64_t offset)
{
    struct env *env = s->leader->log->env;
    while (offset >= s->current_end && !env_sabotaged(env, SABOTAGE_FILTER_MISSES_SCHEMA)) {
        if (s->ticket == 0) {
            s->awaited_end = max_i64(leader_log_end(s->leader), offset + 1);
            s->asked_ns = env_now_ns(env);
        }
        if (!runtime_of(s)->has_caught_up(runtime_of(s)->data, &s->ticket)) {
            const uint64_t delay_ns = max_u64((env_now_ns(env) - s->asked_ns) / 4, POLL_MIN_MS * NS_PER_MS);
            if (!env_timer_running(&s->poll))
                env_timer_start(env, &s->poll, min_u64(delay_ns, POLL_MAX_MS * NS_PER_MS), on_poll);
            return false;
        }
        s->current_end = s->awaited_end;
        s->ticket = 0;
    }
    return true;
}
