/* Replaces the journal and the data directory for the nodes of fake_consensus.h. Both pointers are really the
 * node's struct consensus. */
#include "node/storage/journal/journal_reports.h"
#include "tests/unit/cluster/fake_consensus.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

void journal_get(const struct journal *j, uint64_t group, struct journal_group *state)
{
    const struct consensus *node = (const struct consensus *)j;
    *state = node->journal_state;
    for (unsigned i = 0; i < node->wiped_count; i++) {
        state->corrupt = state->wiped |= node->wiped[i] == group;
    }
}

uint64_t journal_put_must_skip(struct journal *j, uint64_t group, bool must_skip)
{
    (void)j;
    (void)group;
    (void)must_skip;
    return 0;
}

uint64_t journal_put_mark(struct journal *j, uint64_t group, enum journal_mark mark)
{
    (void)j;
    (void)group;
    (void)mark;
    return 0;
}

struct journal_cut journal_get_cut(const struct journal *j, uint64_t group)
{
    (void)j, (void)group;
    return (struct journal_cut){0};
}

void journal_put_cut(struct journal *j, uint64_t group, struct journal_cut cut)
{
    (void)j, (void)group, (void)cut;
}

struct journal_holding journal_get_holding(const struct journal *j, uint64_t group)
{
    (void)j, (void)group;
    return (struct journal_holding){0};
}

void journal_put_holding(struct journal *j, uint64_t group, struct journal_holding holding)
{
    (void)j, (void)group, (void)holding;
}

uint64_t journal_put_wiped(struct journal *j, uint64_t group)
{
    struct consensus *node = (struct consensus *)j;
    assert_true(node->wiped_count < FAKE_DISK_MAX);
    node->wiped[node->wiped_count++] = group;
    return node->wiped_count;
}

uint64_t journal_delete_group(struct journal *j, uint64_t group)
{
    (void)j, (void)group;
    return 0;
}

uint64_t journal_put_hard_state(struct journal *j, uint64_t group, uint64_t term, uint64_t vote)
{
    (void)j, (void)group, (void)term, (void)vote;
    return 0;
}

uint64_t journal_put_members(struct journal *j, uint64_t group, struct journal_members members)
{
    (void)j, (void)group, (void)members;
    return 0;
}

void journal_wait(struct journal *j, struct journal_wait *wait, uint64_t sequence,
                  void (*cb)(struct journal_wait *wait, int status))
{
    (void)j, (void)sequence;
    cb(wait, 0);
}

uint64_t journal_durable(const struct journal *j)
{
    (void)j;
    return 0;
}

void journal_wait_stop(struct journal_wait *wait)
{
    (void)wait;
}

void journal_each(const struct journal *j, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    (void)j;
    (void)each;
    (void)data;
}

void data_dir_group_path(const struct data_dir *dir, uint64_t group, char *out, size_t out_size)
{
    (void)dir;
    (void)snprintf(out, out_size, "%016llx", (unsigned long long)group);
}

int data_dir_each_group(struct data_dir *dir, void (*each)(void *data, uint64_t raft_group_id), void *data)
{
    const struct consensus *node = (const struct consensus *)dir;
    for (unsigned i = 0; i < node->disk_count; i++) {
        each(data, node->disk[i]);
    }
    return 0;
}

void data_dir_save_addresses(struct data_dir *dir, struct data_dir_addresses_req *req,
                             void (*cb)(struct data_dir_addresses_req *req, int status))
{
    (void)dir;
    cb(req, 0);
}

uint32_t data_dir_feature_level(const struct data_dir *dir)
{
    (void)dir;
    return FEATURE_LEVEL_MAX;
}

/* The directories already have the highest level. tests/unit/app/test_upgrade.c covers upgrades. */
void data_dir_raise_feature_level(struct data_dir *dir, struct data_dir_level_req *req,
                                  void (*cb)(struct data_dir_level_req *req, int status))
{
    (void)dir, (void)req, (void)cb;
    fail();
}

void journal_rewrite(struct journal *j, uint64_t group)
{
    (void)j, (void)group;
    fail_msg("these nodes have no key for secrets");
}
