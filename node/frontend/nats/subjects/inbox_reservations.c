#include "node/frontend/nats/subjects/inbox_reservations.h"
#include "node/base/hash.h"
#include "node/env/env.h"
#include "node/env/limit_usage.h"
#include "node/frontend/nats/subjects/subject_trie.h"
#include "node/session/authorize.h"
#include "node/session/sessions.h"
#include "proto/subject.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    RESERVATION_MS = 120000, /* By default, clients try to reconnect to a node for this long. */
};

struct owner {
    struct list reservations; /* Oldest first, and never empty. */
    size_t bytes;
    UT_hash_handle hh;
    char user[];
};

struct reservation {
    struct subject_trie_entry entry;
    struct list node, owner_node;
    struct owner *owner;
    uint64_t end_ms;
    size_t bytes;
    char user[]; /* The users of a scope have one owner. */
};

struct inbox_reservations {
    struct env *env;
    const struct sessions *sessions;
    struct subject_trie inboxes;
    struct owner *owners;
    struct list reservations; /* Oldest first. */
    size_t bytes;
};

static void release(struct inbox_reservations *all, struct reservation *r)
{
    subject_trie_remove(&all->inboxes, &r->entry);
    list_remove(&r->node);
    list_remove(&r->owner_node);
    all->bytes -= r->bytes;
    r->owner->bytes -= r->bytes;
    if (list_empty(&r->owner->reservations)) {
        HASH_DEL(all->owners, r->owner);
        free(r->owner);
    }
    free(r);
}

static void release_old(struct inbox_reservations *all, uint64_t now_ms)
{
    while (!list_empty(&all->reservations)) {
        struct reservation *oldest = LIST_ITEM(list_first(&all->reservations), struct reservation, node);
        if (oldest->end_ms > now_ms && limit_admits(all->env, LIMIT_INBOX_BYTES, all->bytes))
            return;
        release(all, oldest);
    }
}

struct inbox_reservations *inbox_reservations_create(const struct sessions *sessions)
{
    struct inbox_reservations *all = memory_zalloc(sizeof *all);
    all->env = sessions->env;
    all->sessions = sessions;
    list_init(&all->reservations);
    return all;
}

void inbox_reservations_destroy(struct inbox_reservations *all)
{
    release_old(all, UINT64_MAX);
    free(all);
}

struct search {
    const char *user;
    char inbox[SUBJECT_MAX + 1];
    struct reservation *own;
    bool is_reserved;
};

static void on_match(void *data, struct subject_trie_entry *entry)
{
    struct search *search = data;
    struct reservation *r = container_of(entry, struct reservation, entry);
    search->is_reserved = true;
    if (strcmp(r->user, search->user) == 0)
        search->own = r;
}

/* Returns false if the pattern is not within an inbox. */
static bool find(struct inbox_reservations *all, const char *pattern, struct search *search)
{
    if (!authorize_is_inbox(pattern))
        return false;
    size_t size = strlen(INBOX_PREFIX) + strcspn(pattern + strlen(INBOX_PREFIX), ".");
    snprintf(search->inbox, sizeof search->inbox, "%.*s", (int)size, pattern);
    release_old(all, env_now_ms(all->env));
    subject_trie_match(&all->inboxes, search->inbox, on_match, search);
    return true;
}

bool inbox_is_reserved_for_others(struct inbox_reservations *all, const char *pattern, const char *user)
{
    struct search search = {.user = user};
    return find(all, pattern, &search) && search.is_reserved && search.own == NULL;
}

static struct owner *obtain_owner(struct inbox_reservations *all, const char *user)
{
    struct owner *owner;
    HASH_FIND_STR(all->owners, user, owner);
    if (owner != NULL)
        return owner;
    owner = memory_zalloc(sizeof *owner + strlen(user) + 1);
    strcpy(owner->user, user);
    list_init(&owner->reservations);
    HASH_ADD_STR(all->owners, user, owner);
    return owner;
}

void inbox_reserve(struct inbox_reservations *all, const char *pattern, const char *user)
{
    struct search search = {.user = user};
    if (!find(all, pattern, &search))
        return;
    if (search.own != NULL)
        release(all, search.own);
    struct owner *owner = obtain_owner(all, sessions_account(all->sessions, user));
    struct reservation *r = memory_alloc(sizeof *r + strlen(user) + 1);
    *r = (struct reservation){.owner = owner,
                              .end_ms = env_now_ms(all->env) + RESERVATION_MS,
                              .bytes = sizeof *r + strlen(user) + subject_trie_cost(search.inbox)};
    strcpy(r->user, user);
    subject_trie_add(&all->inboxes, search.inbox, &r->entry);
    list_push(&all->reservations, &r->node);
    list_push(&owner->reservations, &r->owner_node);
    all->bytes += r->bytes;
    owner->bytes += r->bytes;
    /* The new reservation fits, so the owner remains. */
    while (!limit_admits(all->env, LIMIT_USER_INBOX_BYTES, owner->bytes))
        release(all, LIST_ITEM(list_first(&owner->reservations), struct reservation, owner_node));
}
