/* Draws and applies the damage of one file; see file_damage.h. */
#include "tests/sim/corruption/file_damage.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/sim/corruption/stored_log.h"
#include "tests/sim/env/unreadable_pages.h"
#include "tests/sim/faults/nemesis.h"
#include <inttypes.h>

enum { SECTOR_BYTES = 512, SECTORS_MAX = 8 };

static const struct {
    const char *name;
    enum fault fault;
    unsigned weight;
} kinds[DAMAGE_KINDS] = {
    [DAMAGE_FLIPPED] = {"bit", FAULT_BIT_FLIP, 3},
    [DAMAGE_ZEROED] = {"zeroed sectors", FAULT_LOST_WRITE, 2},
    [DAMAGE_MISDIRECTED] = {"misdirected sectors", FAULT_MISDIRECTED, 2},
    [DAMAGE_UNREADABLE] = {"unreadable sectors", FAULT_READ_ERROR, 2},
    [DAMAGE_TRUNCATED] = {"file size", FAULT_TRUNCATE_LOG, 2},
    [DAMAGE_DELETED] = {"directory entry", FAULT_TRUNCATE_LOG, 1},
};

enum damage_kind file_damage_draw_kind(struct sim *sim, uint64_t faults)
{
    enum damage_kind chosen = DAMAGE_KINDS;
    unsigned total = 0;
    for (enum damage_kind k = 0; k < DAMAGE_KINDS; k++)
        if ((faults & FAULT_BIT(kinds[k].fault)) != 0 &&
            sim_random(sim, total += kinds[k].weight) < kinds[k].weight)
            chosen = k;
    return chosen;
}

void file_damage_draw_range(struct file_damage *d, uint64_t position)
{
    d->begin = d->kind == DAMAGE_DELETED ? 0 : position;
    d->end = d->kind == DAMAGE_FLIPPED ? position + 1 : UINT64_MAX;
    if (d->kind == DAMAGE_ZEROED || d->kind == DAMAGE_MISDIRECTED) {
        d->begin -= position % SECTOR_BYTES;
        d->end = d->begin + SECTOR_BYTES * (1 + sim_random(d->node->cluster->sim, SECTORS_MAX));
    } else if (d->kind == DAMAGE_UNREADABLE) {
        d->begin -= position % UNREADABLE_PAGE_BYTES;
        d->end = d->begin + UNREADABLE_PAGE_BYTES;
    }
    d->end = min_u64(d->end, stored_file_size(d->node, d->path));
}

static void count(const struct file_damage *d, const char *subject)
{
    char name[COUNTER_NAME_SIZE];
    snprintf(name, sizeof(name), "corrupted %s", subject);
    counters_add(d->node->cluster->counters, name, 1);
}

void file_damage_apply(const struct file_damage *d, const char *what, bool verbose)
{
    struct sim *sim = d->node->cluster->sim;
    struct sim_host *host = d->node->host;
    const char *state = d->node->node != NULL ? "while running" : "while stopped";
    if (verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] corrupt node %u %s: %s of %s, bytes %" PRIu64 " to %" PRIu64 "\n",
                (uint64_t)(sim_now_ns(sim) / NS_PER_MS), d->node->id, state, kinds[d->kind].name, d->path,
                d->begin, d->end);
    count(d, kinds[d->kind].name);
    count(d, state);
    count(d, what);
    if (d->kind == DAMAGE_FLIPPED) {
        sim_disk_flip(host, d->path, d->begin);
    } else if (d->kind == DAMAGE_UNREADABLE) {
        sim_disk_make_unreadable(host, d->path, d->begin);
    } else if (d->kind == DAMAGE_TRUNCATED) {
        sim_disk_corrupt(host, d->path, d->begin, SIM_TRUNCATED_FILE);
    } else if (d->kind == DAMAGE_DELETED) {
        sim_disk_lose_file(host, d->path);
    } else {
        uint64_t source = sim_random(sim, stored_file_size(d->node, d->path));
        sim_disk_overwrite(host, d->path, d->begin, d->end - d->begin,
                           d->kind == DAMAGE_MISDIRECTED ? d->path : NULL, source - source % SECTOR_BYTES);
    }
}
