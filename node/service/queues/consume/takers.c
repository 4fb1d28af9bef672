#include "node/service/queues/consume/takers.h"

#include "node/base/hash.h"
#include "node/base/id_lists.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { TAKERS_BYTES_MAX = 8 * 1024 * 1024, TAKES_PER_LIST_MIN = 32, LIST_INTERVAL_MS = 500 };

struct take_log {
    struct take_log_key {
        uint64_t queue_id, log_id;
    } key;
    UT_hash_handle hh;
    struct list entries; /* Never empty. */
    size_t takes_until_list;
    uint64_t listed_ms;
};

struct entry {
    struct taker taker;
    struct take_log *log;
    struct list in_log, in_all, in_number;
    size_t size;
    /* The last list lacks it. It stays until the next one, because a listing may just have seen its leases.
     */
    bool has_ended;
    char text[];
};

struct takers {
    struct take_log *logs;
    struct list entries; /* The ended ones are first, and then the one that was confirmed longest ago. */
    struct id_lists by_number;
    size_t bytes;
    size_t skipped_checks;
};

/* Returns the key in `by_number`. It is a secret hash, because clients choose the numbers of attempts. */
static uint64_t key_of(uint64_t number)
{
    return 1 + (uint64_t)hash_bytes(&number, sizeof number);
}

static struct take_log *find_log(const struct takers *all, uint64_t queue_id, uint64_t log_id)
{
    const struct take_log_key key = {queue_id, log_id};
    struct take_log *log;
    HASH_FIND(hh, all->logs, &key, sizeof key, log);
    return log;
}

/* Returns false if it has also freed the entry's log. */
static bool remove_entry(struct takers *all, struct entry *e)
{
    struct take_log *log = e->log;
    list_remove(&e->in_log);
    list_remove(&e->in_all);
    id_lists_remove(&all->by_number, key_of(e->taker.number), &e->in_number);
    all->bytes -= e->size;
    free(e);
    if (!list_empty(&log->entries))
        return true;
    HASH_DEL(all->logs, log);
    free(log);
    return false;
}

static void remove_log(struct takers *all, struct take_log *log)
{
    while (remove_entry(all, LIST_ITEM(list_first(&log->entries), struct entry, in_log)))
        ;
}

struct takers *takers_create(void)
{
    struct takers *all = memory_zalloc(sizeof *all);
    list_init(&all->entries);
    return all;
}

void takers_destroy(struct takers *all)
{
    while (all->logs != NULL)
        remove_log(all, all->logs);
    free(all);
}

void takers_add(struct takers *all, uint64_t queue_id, uint64_t log_id, const struct taker *taker)
{
    struct take_log *log = find_log(all, queue_id, log_id);
    if (log == NULL) {
        log = memory_alloc(sizeof *log);
        *log = (struct take_log){{queue_id, log_id}, .takes_until_list = TAKES_PER_LIST_MIN};
        list_init(&log->entries);
        HASH_ADD(hh, all->logs, key, sizeof log->key, log);
    }
    size_t size =
        sizeof(struct entry) + strlen(taker->user) + strlen(taker->peer) + strlen(taker->client_id) + 3;
    struct entry *e = memory_alloc(size);
    *e = (struct entry){*taker, log, .size = size};
    char *peer = stpcpy(e->text, taker->user) + 1, *client_id = stpcpy(peer, taker->peer) + 1;
    strcpy(client_id, taker->client_id);
    e->taker.user = e->text;
    e->taker.peer = peer;
    e->taker.client_id = client_id;
    list_push(&log->entries, &e->in_log);
    list_push(&all->entries, &e->in_all);
    id_lists_push(&all->by_number, key_of(taker->number), &e->in_number);
    log->takes_until_list -= log->takes_until_list > 0;
    for (all->bytes += size; all->bytes > TAKERS_BYTES_MAX;)
        remove_entry(all, LIST_ITEM(list_first(&all->entries), struct entry, in_all));
}

bool takers_claim_list(struct takers *all, uint64_t queue_id, uint64_t log_id, uint64_t now_ms)
{
    struct take_log *log = find_log(all, queue_id, log_id);
    if (log == NULL || log->takes_until_list > 0 || now_ms - log->listed_ms < LIST_INTERVAL_MS)
        return false;
    log->listed_ms = now_ms;
    log->takes_until_list = TAKES_PER_LIST_MIN; /* The result may get lost. */
    return true;
}

/* The leader lists the takes in this order. */
static int compare_take(const void *key, const void *item)
{
    const struct taker *x = key;
    const Flotilla__QueueHolder *y = *(Flotilla__QueueHolder *const *)item;
    if (x->boot != y->boot)
        return x->boot < y->boot ? -1 : 1;
    return (x->number > y->number) - (x->number < y->number);
}

void takers_keep_listed(struct takers *all, uint64_t queue_id, uint64_t log_id,
                        const Flotilla__QueueResult *result)
{
    struct take_log *log = find_log(all, queue_id, log_id);
    if (log == NULL)
        return;
    log->takes_until_list = TAKES_PER_LIST_MIN + result->n_holders;
    if (result->has_more_holders)
        return;
    for (struct list *node = list_first(&log->entries), *next; node != &log->entries; node = next) {
        next = node->next;
        struct entry *e = LIST_ITEM(node, struct entry, in_log);
        if (result->n_holders > 0 && bsearch(&e->taker, result->holders, result->n_holders,
                                             sizeof *result->holders, compare_take) != NULL) {
            list_remove(&e->in_all);
            list_push(&all->entries, &e->in_all);
            e->has_ended = false;
        } else if (!e->has_ended) {
            list_remove(&e->in_all);
            list_push_front(&all->entries, &e->in_all);
            e->has_ended = true;
        } else if (!remove_entry(all, e)) {
            return;
        }
    }
}

void takers_check_queues(struct takers *all, const struct metadata *m)
{
    enum { LOGS_PER_CHECK = 16 }; /* The pass only frees memory, so it can be amortized. */
    struct take_log *log, *next;
    if (++all->skipped_checks * LOGS_PER_CHECK < HASH_COUNT(all->logs))
        return;
    all->skipped_checks = 0;
    HASH_ITER (hh, all->logs, log, next)
        if (metadata_queue_by_id(m, log->key.queue_id) == NULL)
            remove_log(all, log);
}

void takers_find(struct takers *all, uint64_t queue_id, uint64_t number,
                 void (*each)(void *data, const struct taker *taker), void *data)
{
    LIST_FOR_EACH (node, id_lists_find(&all->by_number, key_of(number))) {
        const struct entry *e = LIST_ITEM(node, struct entry, in_number);
        if (e->log->key.queue_id == queue_id && e->taker.number == number)
            each(data, &e->taker);
    }
}

void takers_each(struct takers *all, uint64_t queue_id, uint64_t log_id,
                 void (*each)(void *data, const struct taker *taker), void *data)
{
    const struct take_log *log = find_log(all, queue_id, log_id);
    if (log != NULL)
        LIST_FOR_EACH (node, &log->entries)
            each(data, &LIST_ITEM(node, struct entry, in_log)->taker);
}
