/* Makes drafts of the rebalances that this node's coordinators complete. Clients decide how many there are,
 * so the frequent ones of a group become one summary, and so do those of too many groups. */
#include "node/cluster/clock/cluster_time.h"
#include "node/monitor/events/internal.h"
#include "proto/util/minmax.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <string.h>

enum {
    NAMED_PER_TICK = 8,
    STORM_EVENTS = 10, /* A group with this many events within STORM_MS gets summaries. */
    STORM_MS = 60000,
    QUIET_MS = 5000, /* A summary ends after this time without a rebalance. */
};

static bool is_in_storm(const struct cluster_events *e, const char *group)
{
    const int64_t since_ms = cluster_time_ms(e->service->cluster) - STORM_MS;
    unsigned count = 0;
    for (size_t i = 0; i < e->log.count; i++) {
        const cluster_event *event = e->log.entries[i].event;
        if (event->type == EVENT_TYPE(GROUP_REBALANCED) && event->end_ms > since_ms &&
            strcmp(event->name, group) == 0)
            count += event->count;
    }
    return count >= STORM_EVENTS;
}

void rebalances_note(void *data, const char *group, size_t members, uint64_t duration_ms)
{
    struct cluster_events *e = data;
    const uint64_t now_ms = events_now_ms(e);
    char name[EVENT_TEXT_SIZE / 2];
    snprintf(name, sizeof(name), "%s", ++e->rebalances <= NAMED_PER_TICK ? group : "");
    utf8_repair(name);
    const uint64_t quiet_ms = name[0] == '\0' || is_in_storm(e, name) ? QUIET_MS : 0;
    struct event_draft *d = draft_extend(e, EVENT_TYPE(GROUP_REBALANCED), 0, name,
                                         now_ms - min_u64(now_ms, duration_ms), quiet_ms);
    if (d == NULL)
        return;

    d->event.count++;
    d->event.members = (uint32_t)members;
    d->event.duration_ms = d->until_ms - d->since_ms;
    const struct phrase size = phrase_of_count(members, "member"),
                        length = phrase_of_duration(d->event.duration_ms);
    if (name[0] == '\0')
        draft_describe(d, "consumer groups completed %s, too many at once to list",
                       phrase_of_count(d->event.count, "further rebalance").text);
    else if (d->event.count > 1)
        draft_describe(d, "group %s rebalanced %s within %s, and has %s", name,
                       phrase_of_count(d->event.count, "time").text, length.text, size.text);
    else if (members == 0)
        draft_describe(d, "group %s lost its last member", name);
    else if (duration_ms == 0)
        draft_describe(d, "group %s rebalanced to %s", name, size.text);
    else
        draft_describe(d, "group %s rebalanced to %s in %s", name, size.text, length.text);
}
