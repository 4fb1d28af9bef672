/* Removes the members of all groups after a loss (node/cluster/metadata/recovery/loss.h) or a promotion.
 *
 * A member that has survived may have read beyond the restored end of a log. It would skip the new records up
 * to its position, and commit that. Without its membership it joins again, and starts at the committed
 * offsets. New members also need not wait for the sessions of those that were lost with their site. */
#include "node/coordinator/coordinator_internal.h"
#include "node/coordinator/missing_offsets.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { RETRY_MS = 200 };

struct history_write {
    struct group_state *state; /* NULL once it is canceled. */
    struct missing_offsets *missing;
    struct outbox_req outbox;
    struct env_timer retry; /* Runs unless `outbox` is pending. */
};

struct groups_role groups_role_of(const struct group_state *state)
{
    const struct groups_options *o = &state->service->options;
    return o->role != NULL ? o->role(o->data) : (struct groups_role){0};
}

static void write_record(struct env_timer *timer);

static void on_written(struct outbox_req *outbox, int status, const char *message)
{
    struct history_write *w = container_of(outbox, struct history_write, outbox);
    (void)status, (void)message; /* The last record starts the coordinator, which cancels the retry. */
    if (w->state != NULL)
        env_timer_start(w->state->service->options.env, &w->retry, RETRY_MS * NS_PER_MS, write_record);
    else
        free(w);
}

static void write_record(struct env_timer *timer)
{
    struct history_write *w = container_of(timer, struct history_write, retry);
    Flotilla__GroupKey key = FLOTILLA__GROUP_KEY__INIT;
    Flotilla__RestoredValue value = FLOTILLA__RESTORED_VALUE__INIT;
    struct group_records records;
    key.record = FLOTILLA__GROUP_RECORD__GROUP_RECORD_RESTORED;
    value.history = groups_role_of(w->state).history;
    value.time_ms = partition_time_ms(w->state->partition);
    group_records_init(&records);
    if (w->missing == NULL)
        w->missing = missing_offsets_create(w->state);
    /* The members go last, because the next leader needs them to find the missing offsets. */
    if (w->missing != NULL && missing_offsets_add(w->missing, &records))
        group_records_add(&records, &key, &value.base);
    if (records.count > 0)
        outbox_add(&w->state->outbox, &records, &w->outbox, on_written);
    else
        env_timer_start(w->state->service->options.env, timer, RETRY_MS * NS_PER_MS, write_record);
    group_records_close(&records);
}

bool restored_check(struct group_state *state)
{
    if (state->history >= groups_role_of(state).history) {
        restored_stop(state);
        return true;
    }
    if (state->history_write == NULL) {
        state->history_write = memory_zalloc(sizeof *state->history_write);
        state->history_write->state = state;
        write_record(&state->history_write->retry);
    }
    return false;
}

void restored_stop(struct group_state *state)
{
    struct history_write *w = state->history_write;
    if (w == NULL)
        return;
    state->history_write = NULL;
    w->state = NULL;
    missing_offsets_destroy(w->missing);
    if (env_timer_running(&w->retry)) {
        env_timer_stop(state->service->options.env, &w->retry);
        free(w);
    }
}

void restored_apply(struct group_state *state, const struct record *record)
{
    Flotilla__RestoredValue *value =
        flotilla__restored_value__unpack(NULL, record->value_size, record->value);
    if (value == NULL)
        return;
    if (value->history > state->history) {
        state->history = value->history;
        group_table_remove_members(&state->groups, value->time_ms);
        classic_table_remove_members(&state->classic, value->time_ms);
    }
    flotilla__restored_value__free_unpacked(value, NULL);
}
