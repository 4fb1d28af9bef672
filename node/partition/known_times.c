#include "node/partition/known_times.h"

#include "node/partition/internal.h"

enum { KNOWN_TIMES_MAX = 32 };

struct known_time {
    int64_t offset, time_ms;
};

void partition_note_time(struct partition *p, int64_t offset, int64_t time_ms)
{
    const struct known_time entry = {offset, time_ms};
    if (!partition_is_remote(p, offset))
        return;
    if (p->known_times.size < KNOWN_TIMES_MAX * sizeof entry)
        bytes_append(&p->known_times, &entry, sizeof entry);
    else
        ((struct known_time *)(void *)p->known_times.data)[env_random(p->broker->env) % KNOWN_TIMES_MAX] =
            entry;
}

bool partition_known_time(const struct partition *p, int64_t offset, int64_t *time_ms)
{
    const struct known_time *entries = (const void *)p->known_times.data;
    for (size_t i = 0; i < p->known_times.size / sizeof *entries; i++) {
        if (entries[i].offset == offset) {
            *time_ms = entries[i].time_ms;
            return partition_is_remote(p, offset);
        }
    }
    return false;
}
