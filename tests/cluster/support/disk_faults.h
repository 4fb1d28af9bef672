/* What can happen to a node's disk and to its files, and scenes in which it matters: small segments, and so
 * little in memory that what is read comes from the files. */
#ifndef CLUSTER_SUPPORT_DISK_FAULTS_H
#define CLUSTER_SUPPORT_DISK_FAULTS_H

#include "tests/cluster/support/corruption.h"
#include "tests/cluster/support/harness.h"

/* One partition. */
struct scene *scene_start_files(const char *topic, uint64_t count, uint64_t rate, bool scrubbed);
void scene_data_path(struct scene *s, unsigned node, const char *file, char *out); /* DAMAGE_PATH bytes */
void scene_find_files(struct scene *s, unsigned node, struct damage_files *files);
/* `flotilla log verify` of a stopped node finds nothing. */
void scene_verify(struct scene *s, unsigned node);

/* For a node on a small file system of its own. */
void scene_fill_disk(struct scene *s, unsigned node);
void scene_make_room(struct scene *s, unsigned node);

/* Nodes that start from here on have disk_fault.c below them, which says what `how` may be. One failure at a
 * time, on all files whose path holds `where`. */
void scene_make_disks_breakable(struct scene *s);
void scene_break_disk(struct scene *s, const char *how, const char *where);
void scene_mend_disk(struct scene *s);

/* To one replica's files; each needs so many segments. */
enum { HARM_SEGMENTS = 4 };
bool harm_flip_sealed(struct damage_files *f);
bool harm_flip_header_of_sealed(struct damage_files *f);
bool harm_flip_active(struct damage_files *f);
bool harm_truncate_active(struct damage_files *f);
bool harm_truncate_sealed(struct damage_files *f);
bool harm_zero_active(struct damage_files *f);
bool harm_zero_sealed(struct damage_files *f);
bool harm_swap_sealed(struct damage_files *f);
bool harm_copy_over_sealed(struct damage_files *f);
bool harm_delete_sealed(struct damage_files *f);
bool harm_delete_active(struct damage_files *f);
bool harm_delete_all(struct damage_files *f);
bool harm_delete_indexes(struct damage_files *f);
bool harm_flip_indexes(struct damage_files *f);
bool harm_swap_indexes(struct damage_files *f);

struct harm {
    const char *name;
    bool (*apply)(struct damage_files *files);
    bool planned; /* the node was stopped with SIGTERM; else kill -9 */
    bool found;   /* a loss: the node must say so */
};

enum { HARM_COUNT = 18 };
extern const struct harm harms[HARM_COUNT];

#endif
