/* Turns the nodes' reports into ranges to upload, and the uploaded extents into a cut. This module performs
 * no I/O. The catalog and the messages that a plan is given must stay unchanged until it is destroyed. */
#ifndef ARCHIVE_BACKUP_PLAN_H
#define ARCHIVE_BACKUP_PLAN_H

#include "node/archive/backup/rewrite.h"

struct cut_plan;
struct partition_meta;

struct cut_plan *cut_plan_create(const struct catalog *catalog);
void cut_plan_destroy(struct cut_plan *p); /* Accepts NULL. */
/* Adds a Raft group that exists at the instant of the cut. The catalog's other groups count as deleted. */
void cut_plan_add_group(struct cut_plan *p, uint64_t raft_group_id);
/* Notes the voters of an added partition that is not moving. Without a leader, it then counts as current if
 * every majority includes a replica whose log ends where the archive's does. */
void cut_plan_set_voters(struct cut_plan *p, const struct partition_meta *partition);
/* Adds the report of a node that held its proposals at that instant. Call it after cut_plan_add_group. */
void cut_plan_add_report(struct cut_plan *p, uint32_t node_id, const Flotilla__Archive__Report *report);
/* Accepts each image whose leader no later one can have replaced, because a majority of the voters has
 * reported no later term. Returns the number of groups that have no such image and are not current. */
size_t cut_plan_accept_images(struct cut_plan *p);
/* Returns the node whose image of the group is accepted, or 0. */
uint32_t cut_plan_leader(const struct cut_plan *p, uint64_t raft_group_id);
/* Returns a group without an accepted image or, after cut_plan_finish, one that has not reached it. There
 * must be one. */
uint64_t cut_plan_any_stale_group(const struct cut_plan *p);

/* Leaves the archived metadata log as it is if all its new entries lie after the index `after`, and up to
 * `end`. Each cut's announcement would otherwise cause the next cut. A restore does not use the
 * announcements. */
void cut_plan_omit_announcements(struct cut_plan *p, uint64_t after, uint64_t end);
/* Decides on all ranges. Those that replace intact entries have about `rewrite_bytes` at most. */
void cut_plan_choose_ranges(struct cut_plan *p, const struct rewrite_policy *policy, uint64_t rewrite_bytes);
/* Returns the node's ranges, or NULL if it has none. The caller fills in the other fields. */
Flotilla__Archive__Upload *cut_plan_upload(struct cut_plan *p, uint32_t node_id);
void cut_plan_add_uploaded(struct cut_plan *p, uint32_t node_id, const Flotilla__Archive__Uploaded *uploaded);

/* Calls `each` for the groups whose images lack archived entries. For a log that has outgrown the archived
 * one, only the uploaded extents show that. `each` may call cut_plan_withhold. */
void cut_plan_each_lost_tail(const struct cut_plan *p,
                             void (*each)(void *data, const struct catalog_group *archived,
                                          const Flotilla__Archive__Image *image),
                             void *data);
/* Makes the group stale, so that its archived copy stays as it is. Returns false if it has no image. */
bool cut_plan_withhold(struct cut_plan *p, uint64_t raft_group_id);

struct cut_plan_result {
    Flotilla__Archive__Cut cut; /* Without a header. It is valid until cut_plan_destroy. */
    Flotilla__Archive__Consistency consistency;
    uint32_t stale_groups;
    uint64_t *stale_group_ids; /* In ascending order, and valid as long as `cut`. */
    size_t regressed_groups;
    uint64_t *regressed_group_ids; /* The stale groups of which an earlier cut may have more, in order. */
    uint64_t appended_bytes;
};
struct cut_plan_result cut_plan_finish(struct cut_plan *p);

#endif
