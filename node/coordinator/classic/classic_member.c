/* A member of a classic group: its life cycle, and its metadata and assignment with their memory. */
#include "node/base/assert.h"
#include "node/coordinator/classic/classic_internal.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* ---- the life cycle ---- */

#define TO(state) SM_BIT(CLASSIC_MEMBER_##state)
static const struct sm_state states[] = {
    [CLASSIC_MEMBER_NEW] = {"new", TO(JOINING) | TO(SYNCED)},
    [CLASSIC_MEMBER_JOINING] = {"joining", TO(JOINED) | TO(REJOINING)},
    [CLASSIC_MEMBER_JOINED] = {"joined", TO(JOINING) | TO(SYNCING) | TO(SYNCED)},
    [CLASSIC_MEMBER_SYNCING] = {"syncing", TO(SYNCED)},
    [CLASSIC_MEMBER_SYNCED] = {"synced", TO(REJOINING) | TO(JOINED) | TO(SYNCING)},
    [CLASSIC_MEMBER_REJOINING] = {"rejoining", TO(JOINING) | TO(SYNCED)},
};
#undef TO

static void check_member(const struct state_machine *sm)
{
    const struct classic_member *m = container_of(sm, const struct classic_member, sm);
    ASSERT(m->request == NULL || classic_member_is_joining(m) || classic_member_is_syncing(m));
    ASSERT(!list_empty(&m->node));
    ASSERT(m->held_bytes == sizeof(*m) + m->metadata_bytes + m->assignment.size);
}

static const struct sm_type member_type = SM_TYPE("classic member", states, check_member);

void classic_member_begin_join(struct classic_member *m, void *request)
{
    ASSERT(!classic_member_is_joining(m));
    m->request = request;
    sm_move(&m->sm, sm_is(&m->sm, CLASSIC_MEMBER_SYNCED) ? CLASSIC_MEMBER_REJOINING : CLASSIC_MEMBER_JOINING);
}

void classic_member_begin_sync(struct classic_member *m, void *request)
{
    m->request = request;
    sm_move(&m->sm, CLASSIC_MEMBER_SYNCING);
}

void *classic_member_end_wait(struct classic_member *m)
{
    ASSERT(classic_member_is_joining(m) || classic_member_is_syncing(m));
    void *request = m->request;

    m->request = NULL;
    sm_move(&m->sm, classic_member_owes_sync(m) ? CLASSIC_MEMBER_JOINED : CLASSIC_MEMBER_SYNCED);
    return request;
}

void classic_member_note_sync(struct classic_member *m)
{
    if (sm_is(&m->sm, CLASSIC_MEMBER_JOINED))
        sm_move(&m->sm, CLASSIC_MEMBER_SYNCED);
    else if (sm_is(&m->sm, CLASSIC_MEMBER_JOINING))
        sm_move(&m->sm, CLASSIC_MEMBER_REJOINING);
}

void classic_member_enter_generation(struct classic_member *m)
{
    m->generation = 0;
    if (!classic_member_owes_sync(m))
        sm_move(&m->sm, classic_member_is_joining(m) ? CLASSIC_MEMBER_JOINING : CLASSIC_MEMBER_JOINED);
}

/* ---- metadata and assignment ---- */

static void owned_bytes_set(struct owned_bytes *b, struct classic_bytes from)
{
    unsigned char *data = from.size > 0 ? memory_alloc(from.size) : NULL;
    if (from.size > 0)
        memcpy(data, from.data, from.size);
    free(b->data);
    b->data = data;
    b->size = from.size;
}

struct classic_bytes owned_bytes_view(const struct owned_bytes *b)
{
    return (struct classic_bytes){b->data, b->size};
}

static void hold(struct classic_member *m, size_t bytes)
{
    ASSERT(*m->node_bytes >= m->held_bytes);
    *m->node_bytes = *m->node_bytes - m->held_bytes + bytes;
    m->held_bytes = bytes;
}

struct classic_member *classic_member_create(const struct classic *c, const char *id, const char *instance_id)
{
    struct classic_member *m = memory_zalloc(sizeof(*m));
    sm_init(&m->sm, &member_type);
    list_init(&m->node);
    m->node_bytes = c->settings.node_bytes;
    m->id = memory_strdup(id);
    m->instance_id = instance_id != NULL ? memory_strdup(instance_id) : NULL;
    m->client_id = memory_strdup("");
    m->client_host = memory_strdup("");
    return m;
}

static void drop_protocols(struct classic_member *m)
{
    for (size_t i = 0; i < m->protocol_count; i++) {
        free(m->protocols[i].name);
        free(m->protocols[i].metadata.data);
    }
    free(m->protocols);
    m->protocols = NULL;
    m->protocol_count = 0;
}

void classic_member_destroy(struct classic_member *m)
{
    hold(m, 0);
    drop_protocols(m);
    free(m->assignment.data);
    free(m->id);
    free(m->instance_id);
    free(m->client_id);
    free(m->client_host);
    free(m);
}

size_t classic_join_size(const struct classic_join *join)
{
    size_t size = strlen(join->client_id) + strlen(join->client_host);
    if (join->instance_id != NULL)
        size += strlen(join->instance_id);
    for (size_t i = 0; i < join->protocol_count; i++)
        size += strlen(join->protocols[i].name) + join->protocols[i].metadata.size;
    return size;
}

void classic_member_describe(struct classic_member *m, const struct classic_join *join)
{
    classic_text_set(&m->client_id, join->client_id);
    classic_text_set(&m->client_host, join->client_host);
    m->session_timeout_ms = (uint32_t)join->session_timeout_ms;
    m->rebalance_timeout_ms =
        (uint32_t)(join->rebalance_timeout_ms > 0 ? join->rebalance_timeout_ms : join->session_timeout_ms);
    drop_protocols(m);
    m->metadata_bytes = classic_join_size(join);
    m->protocols = memory_zalloc((join->protocol_count + 1) * sizeof(m->protocols[0]));
    m->protocol_count = join->protocol_count;
    for (size_t i = 0; i < join->protocol_count; i++) {
        m->protocols[i].name = memory_strdup(join->protocols[i].name);
        owned_bytes_set(&m->protocols[i].metadata, join->protocols[i].metadata);
    }
    hold(m, sizeof(*m) + m->metadata_bytes + m->assignment.size);
}

void classic_member_assign(struct classic_member *m, struct classic_bytes assignment)
{
    owned_bytes_set(&m->assignment, assignment);
    hold(m, sizeof(*m) + m->metadata_bytes + m->assignment.size);
}

static bool bytes_equal(const struct owned_bytes *a, struct classic_bytes b)
{
    return a->size == b.size && (b.size == 0 || memcmp(a->data, b.data, b.size) == 0);
}

bool classic_member_is_same(const struct classic_member *m, const struct classic_join *join)
{
    if (m->protocol_count != join->protocol_count)
        return false;
    for (size_t i = 0; i < join->protocol_count; i++)
        if (strcmp(m->protocols[i].name, join->protocols[i].name) != 0 ||
            !bytes_equal(&m->protocols[i].metadata, join->protocols[i].metadata))
            return false;
    return true;
}

const struct owned_bytes *classic_member_metadata(const struct classic_member *m, const char *protocol)
{
    for (size_t i = 0; i < m->protocol_count; i++)
        if (strcmp(m->protocols[i].name, protocol) == 0)
            return &m->protocols[i].metadata;
    return NULL;
}

uint64_t classic_member_expires_ms(const struct classic_member *m)
{
    return m->last_seen_ms + m->session_timeout_ms;
}
