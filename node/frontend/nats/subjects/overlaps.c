/* Counts overlapping subscriptions. The ids are keyed hashes, of which a collision only counts too much. */
#include "node/frontend/nats/subjects/overlaps.h"
#include "node/base/hash.h"
#include "node/env/limit_usage.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { PLAIN_WILDCARDS_MAX = 2, PLAIN_TOKENS = 8 };

static bool is_plain(const char *pattern)
{
    unsigned wildcards = 0;
    for (unsigned i = 0; pattern != NULL; i++)
        if (subject_token_next(&pattern).wildcard != 0 &&
            (++wildcards > PLAIN_WILDCARDS_MAX || i >= PLAIN_TOKENS))
            return false;
    return true;
}

bool overlaps_add(struct overlaps *o, struct overlap_claim *claim, const struct session *session,
                  const char *pattern)
{
    *claim = (struct overlap_claim){.id = session->id << 32 | hash_bytes(pattern, strlen(pattern))};
    if (is_plain(pattern) && id_map_find(&o->patterns, claim->id) == NULL) {
        id_map_add(&o->patterns, claim->id, o);
        return true;
    }
    *claim = (struct overlap_claim){hash_bytes(session->account, strlen(session->account)), true};
    unsigned *count = id_map_find(&o->users, claim->id);
    if (count == NULL)
        id_map_add(&o->users, claim->id, count = memory_zalloc(sizeof *count));
    if (!limit_admits(session->service->env, LIMIT_SUBJECT_OVERLAPS, *count + 1))
        return false;
    ++*count;
    return true;
}

unsigned overlaps_most(const struct overlaps *o)
{
    unsigned most = 0;
    size_t cursor = 0;
    for (const unsigned *count; (count = id_map_next(&o->users, &cursor)) != NULL;)
        most = *count > most ? *count : most;
    return most;
}

void overlaps_remove(struct overlaps *o, const struct overlap_claim *claim)
{
    if (!claim->overlaps) {
        id_map_remove(&o->patterns, claim->id);
        return;
    }
    unsigned *count = id_map_find(&o->users, claim->id);
    if (--*count == 0) {
        id_map_remove(&o->users, claim->id);
        free(count);
    }
}

void overlaps_close(struct overlaps *o)
{
    id_map_close(&o->patterns);
    id_map_close(&o->users);
}
