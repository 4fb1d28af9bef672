/* Disks that lose what they had, are full, or fail. */
#include "tests/torture/torture.h"

#include "tests/cluster/support/scrape.h"
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    METADATA_GROUP = 0,
    FIRST_PARTITION_GROUP = 0x11, /* behind those of the committed offsets */
    MOVED_ON_RECORDS = 200,
    PATIENCE_MS = 60000,
    SCRUBBED_WITHIN_MS = 120000,
};

/* ---- damage ---- */

/* Damage to the last second before a crash looks like a torn tail (decision 2): so the other two have all of
 * that before it happens. */
static void take_rotting_node_down(struct torture *t, bool planned)
{
    struct scene *s = t->scene;
    scene_wait_settled(s);
    (planned ? scene_stop_node : scene_kill)(s, t->rotting_node);
    scene_wait_acknowledged(s, s->fleet.sent + MOVED_ON_RECORDS);
    monitor_wait_progress(&t->monitor); /* every client must fail over while the node is down */
}

/* The newest only: a repair is to take no longer in the last minute than in the first. */
static bool find_newest(struct torture *t, uint64_t group, unsigned count, struct damage_files *files)
{
    char data[DAMAGE_PATH];
    scene_data_path(t->scene, t->rotting_node, "", data);
    if (!damage_find_group(data, group, files) || files->count < count) {
        return false;
    }
    memmove(files->base, files->base + files->count - count, count * sizeof(files->base[0]));
    files->count = count;
    return true;
}

static bool damage_log(struct torture *t)
{
    const struct harm *harm = &ONE_OF(t, harms);
    unsigned partition = chance(t, PARTITIONS);
    struct damage_files files;
    take_rotting_node_down(t, harm->planned);
    bool done =
        find_newest(t, FIRST_PARTITION_GROUP + partition, HARM_SEGMENTS, &files) && harm->apply(&files);
    say(t, "node %u, partition %u: %s%s", t->rotting_node, partition, harm->name,
        done ? "" : " (too little is there for that)");
    scene_start_node(t->scene, t->rotting_node);
    return done;
}

static bool damage_metadata(struct torture *t)
{
    static bool (*const ways[])(struct damage_files *) = {harm_flip_active, harm_truncate_active,
                                                          harm_zero_active, harm_delete_all};
    unsigned way = chance(t, COUNT_OF(ways));
    struct damage_files files;
    say(t, "node %u: the metadata's log is damaged, in way %u", t->rotting_node, way);
    return find_newest(t, METADATA_GROUP, 1, &files) && ways[way](&files);
}

static bool damage_own_file(struct torture *t)
{
    static const char *const names[] = {"journal", "journal.copy", "identity"};
    const char *name = ONE_OF(t, names);
    bool is_lost = chance(t, 3) == 0;
    char path[DAMAGE_PATH];
    scene_data_path(t->scene, t->rotting_node, name, path);
    say(t, "node %u: %s %s", t->rotting_node, name, is_lost ? "is gone" : "has a wrong bit");
    return is_lost ? unlink(path) == 0 : damage_flip(path, damage_used(path) * chance(t, 100) / 100);
}

static bool answers(struct torture *t, const char *probe)
{
    int status = 0;
    free(scrape(&t->scene->cluster.nodes[t->rotting_node - 1], probe, &status));
    return status == 200;
}

static bool is_alive(void *torture)
{
    return answers(torture, "/livez");
}

static bool damage_state(struct torture *t)
{
    take_rotting_node_down(t, chance(t, 2) == 0);
    bool done = chance(t, 2) == 0 ? damage_metadata(t) : damage_own_file(t);
    scene_start_node(t->scene, t->rotting_node);
    /* On a disk that is full by then it could not write its identity, and would rightly not start. */
    wait_until(is_alive, t, PATIENCE_MS, "the node has started");
    return done;
}

struct scrubbing {
    struct torture *torture;
    double passes;
};

static double scrub_passes(struct torture *t)
{
    return scene_metric(t->scene, t->rotting_node, "flotilla_scrub_passes_total");
}

static bool is_scrubbed(void *data)
{
    const struct scrubbing *until = data;
    /* The node itself is asked: to its leader, a replica that has just stopped is still in sync. */
    return scrub_passes(until->torture) >= until->passes && answers(until->torture, "/readyz");
}

void disks_scrub(struct torture *t)
{
    scene_stop_node(t->scene, t->rotting_node);
    setenv("FLOTILLA_SCRUB_INTERVAL", "500ms", 1);
    setenv("FLOTILLA_SCRUB_BYTES_PER_SECOND", "1GiB", 1);
    scene_bring_back(t->scene, t->rotting_node);
    /* The pass that is under way may have begun before all replicas ran. */
    struct scrubbing until = {t, scrub_passes(t) + 2};
    wait_until(is_scrubbed, &until, SCRUBBED_WITHIN_MS, "the node has read and repaired all that it stores");
    scene_wait_settled(t->scene);
}

/* ---- no room ---- */

static bool fill(struct torture *t)
{
    if (t->has_small_disk) {
        scene_fill_disk(t->scene, SMALL_DISK_NODE);
        say(t, "the disk of node %d is full", SMALL_DISK_NODE);
    }
    return t->has_small_disk;
}

static void make_room(struct torture *t)
{
    scene_make_room(t->scene, SMALL_DISK_NODE);
    say(t, "the disk of node %d has room again", SMALL_DISK_NODE);
}

/* ---- errors ---- */

static bool break_disk(struct torture *t)
{
    static const struct failure {
        const char *how; /* as tests/cluster/support/disk_fault.c calls it */
        bool is_fatal;
    } failures[] = {{"fdatasync", true}, {"pwritev", true}, {"pread", true},
                    {"slow", false},     {"full", false},   {"quota", false}};
    static const char *const places[] = {"", "journal", "groups/", "groups/0000000000000000/",
                                         "groups/0000000000000011/"};
    const struct failure *failure = &ONE_OF(t, failures);
    unsigned node = 1 + chance(t, NODES);
    char where[64];
    snprintf(where, sizeof(where), "node-%u/data/%s", node, ONE_OF(t, places));
    t->failing_node = failure->is_fatal ? node : 0;
    say(t, "the disk fails (%s) at %s", failure->how, where);
    scene_break_disk(t->scene, failure->how, where);
    return true;
}

/* After EIO the runbook has the node restarted; the rest heals by itself. */
static void mend_disk(struct torture *t)
{
    struct scene *s = t->scene;
    scene_mend_disk(s);
    say(t, "the disk works again");
    if (t->failing_node != 0) {
        local_signal(&s->cluster, t->failing_node, SIGTERM); /* it may have gone by itself */
        assert_true(local_wait_down(&s->cluster, t->failing_node, PATIENCE_MS));
        scene_start_node(s, t->failing_node);
        t->failing_node = 0;
    }
}

const struct fault fault_damaged_log = {"damaged segment or index", damage_log, NULL, SERVICE_CONTINUES};
const struct fault fault_damaged_state = {"damaged journal, identity or metadata", damage_state, NULL,
                                          SERVICE_CONTINUES};
const struct fault fault_full_disk = {"full disk", fill, make_room, OUTAGE};
const struct fault fault_failing_disk = {"failing disk", break_disk, mend_disk, OUTAGE};
