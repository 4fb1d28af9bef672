/* A check has one item for each contract of each message. The items of a message are adjacent. */
#include "node/service/queues/publish/publish_check.h"

#include "proto/util/memory.h"
#include <stdlib.h>

struct finding {
    struct contract_owner owner;
    int status;
    const char *error;
};

struct verdict {
    size_t count;
    struct finding findings[]; /* Sorted by owner, and followed by the texts. */
};

/* ---- verdicts ---- */

static int compare_owners(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct contract_owner));
}

static struct verdict *verdict_create(const struct contract_item *items, size_t count)
{
    size_t size = sizeof(struct verdict);
    for (size_t i = 0; i < count; i++)
        size += sizeof(struct finding) + strlen(items[i].message) + 1;
    struct verdict *v = memory_alloc(size);
    char *text = (char *)&v->findings[count];
    v->count = count;
    for (size_t i = 0; i < count; i++) {
        v->findings[i] = (struct finding){items[i].owner, items[i].status, text};
        text = stpcpy(text, items[i].message) + 1;
    }
    qsort(v->findings, count, sizeof v->findings[0], compare_owners);
    return v;
}

static const struct finding *finding_for(const struct verdict *v, const struct contract_owner *owner)
{
    return v != NULL ? bsearch(owner, v->findings, v->count, sizeof v->findings[0], compare_owners) : NULL;
}

const char *verdict_violation(const struct verdict *verdict, const struct contract_owner *owner)
{
    const struct finding *f = finding_for(verdict, owner);
    return f != NULL && f->status == ERR_CONTRACT_VIOLATED ? f->error : NULL;
}

int verdict_apply(const struct verdict *verdict, struct service *s, struct placement *placement)
{
    for (size_t i = 0; i < placement->contract_count; i++) {
        const struct finding *f = finding_for(verdict, &placement->contracts[i]);
        struct contract_item item = contract_item_of_message(placement->contracts[i], &placement->record);
        if (f == NULL && !contract_accepts_now(s, &item))
            return VERDICT_UNKNOWN;
        if (f != NULL && f->status != 0 && f->status != ERR_CONTRACT_VIOLATED) {
            placement->error = f->error;
            return f->status;
        }
    }
    return 0;
}

/* ---- checks ---- */

void publish_check_add(struct publish_check *check, void *message, const struct placement *placement)
{
    for (size_t i = 0; i < placement->contract_count; i++) {
        struct contract_item item = contract_item_of_message(placement->contracts[i], &placement->record);
        item.data = message;
        bytes_append(&check->items, &item, sizeof item);
    }
}

static void on_checked(void *data)
{
    struct publish_check *check = data;
    const struct contract_item *items = (const struct contract_item *)check->items.data;
    size_t count = check->items.size / sizeof *items;
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && items[end].data == items[first].data)
            end++;
        check->decided(items[first].data, verdict_create(&items[first], end - first));
    }
    bytes_close(&check->items);
    check->ended(check);
}

void publish_check_start(struct publish_check *check, const struct session *session)
{
    struct contract_item *items = (struct contract_item *)check->items.data;
    contract_check(session, items, check->items.size / sizeof *items, on_checked, check);
}
