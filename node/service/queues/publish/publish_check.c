/* A check has one item for each contract of each message. The items of a message are adjacent. */
#include "node/service/queues/publish/publish_check.h"

#include "proto/util/memory.h"

struct verdict {
    int status;
    const char *error; /* Follows `owners`. */
    size_t count;
    struct contract_owner owners[];
};

/* ---- verdicts ---- */

/* A violation is final, so it takes precedence over an error that the client would retry. */
static const struct contract_item *decisive_item(const struct contract_item *items, size_t count)
{
    const struct contract_item *decisive = &items[0];
    for (size_t i = 1; i < count && decisive->status != ERR_CONTRACT_VIOLATED; i++)
        if (items[i].status != 0)
            decisive = &items[i];
    return decisive;
}

static struct verdict *verdict_create(const struct contract_item *items, size_t count)
{
    const struct contract_item *decisive = decisive_item(items, count);
    const char *error = decisive->status != 0 ? decisive->message : "";
    struct verdict *v = memory_alloc(sizeof *v + count * sizeof v->owners[0] + strlen(error) + 1);
    v->status = decisive->status;
    v->error = strcpy((char *)&v->owners[count], error);
    v->count = count;
    for (size_t i = 0; i < count; i++)
        v->owners[i] = items[i].owner;
    return v;
}

static bool is_same_owner(const struct contract_owner *a, const struct contract_owner *b)
{
    return a->queue_id == b->queue_id && memcmp(a->topic_id, b->topic_id, sizeof a->topic_id) == 0;
}

/* Routing returns the queues in the same order until the definitions change, so one pass suffices. After a
 * change of the order, the message is merely checked again. */
static bool verdict_covers(const struct verdict *v, const struct placement *placement)
{
    size_t covered = 0;
    for (size_t i = 0; i < v->count && covered < placement->contract_count; i++)
        covered += is_same_owner(&v->owners[i], &placement->contracts[covered]);
    return covered == placement->contract_count;
}

int verdict_apply(const struct verdict *verdict, struct service *s, struct placement *placement)
{
    if (verdict != NULL && verdict->status != 0) {
        placement->error = verdict->error;
        return verdict->status;
    }
    if (verdict != NULL)
        return verdict_covers(verdict, placement) ? 0 : VERDICT_UNKNOWN;
    for (size_t i = 0; i < placement->contract_count; i++) {
        struct contract_item item = contract_item_of_message(placement->contracts[i], &placement->record);
        if (!contract_accepts_now(s, &item))
            return VERDICT_UNKNOWN;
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
