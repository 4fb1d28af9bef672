/* The ways in which a disk damages a file. A caller first draws the damage, so that it can check the cost. */
#ifndef SIM_CORRUPTION_FILE_DAMAGE_H
#define SIM_CORRUPTION_FILE_DAMAGE_H

#include "node/storage/format.h"
#include "tests/sim/cluster.h"

enum damage_kind {
    DAMAGE_FLIPPED,
    DAMAGE_ZEROED,
    DAMAGE_MISDIRECTED,
    DAMAGE_UNREADABLE,
    DAMAGE_TRUNCATED,
    DAMAGE_DELETED,
    DAMAGE_KINDS
};

struct file_damage {
    struct sim_node *node;
    char path[FORMAT_PATH_MAX];
    enum damage_kind kind;
    uint64_t begin, end; /* The bytes that it affects. */
};

/* Draws a kind that the mask of enum fault allows. Returns DAMAGE_KINDS if there is none. */
enum damage_kind file_damage_draw_kind(struct sim *sim, uint64_t faults);
/* Sets the range to one that begins at or shortly before `position`, which must be in the file. */
void file_damage_draw_range(struct file_damage *d, uint64_t position);
/* Damages the file, and counts that as "corrupted <kind>" and "corrupted <what>". */
void file_damage_apply(const struct file_damage *d, const char *what, bool verbose);

#endif
