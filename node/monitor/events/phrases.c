/* The parts of the events' messages. */
#include "node/monitor/events/internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void host_names_add(struct host_names *names, uint32_t host_id)
{
    for (unsigned i = 0; i < names->count; i++) {
        uint32_t other = names->ids[i];
        if (other == host_id)
            return;
        if (other > host_id) {
            names->ids[i] = host_id;
            host_id = other;
        }
    }
    if (names->count < HOSTS_NAMED)
        names->ids[names->count++] = host_id;
    else
        names->has_more = true;
}

struct phrase phrase_of_hosts(const struct host_names *names)
{
    struct phrase p;
    snprintf(p.text, sizeof(p.text), "%s", names->count == 1 ? "node" : "nodes");
    for (unsigned i = 0; i < names->count; i++) {
        size_t size = strlen(p.text);
        bool is_last = i + 1 == names->count;
        const char *separator = is_last && !names->has_more ? " and " : ", ";
        snprintf(p.text + size, sizeof(p.text) - size, "%s%" PRIu32 "%s", i == 0 ? " " : separator,
                 names->ids[i], is_last && names->has_more ? " and others" : "");
    }
    return p;
}

struct phrase phrase_of_duration(uint64_t ms)
{
    struct phrase p;
    if (ms < 1000)
        snprintf(p.text, sizeof(p.text), "%" PRIu64 " ms", ms);
    else if (ms < 120000)
        snprintf(p.text, sizeof(p.text), "%.1f s", (double)ms / 1000);
    else if (ms < 7200000)
        snprintf(p.text, sizeof(p.text), "%.1f min", (double)ms / 60000);
    else
        snprintf(p.text, sizeof(p.text), "%.1f h", (double)ms / 3600000);
    return p;
}

struct phrase phrase_of_count(uint64_t count, const char *noun)
{
    struct phrase p;
    snprintf(p.text, sizeof(p.text), "%" PRIu64 " %s%s", count, noun, count == 1 ? "" : "s");
    return p;
}
