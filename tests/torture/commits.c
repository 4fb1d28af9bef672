/* Detects committed offsets that decrease. */
#include "tests/torture/commits.h"

static uint64_t greater(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

void commits_confirm(struct commits *commits, unsigned partition, uint64_t offset)
{
    commits->confirmed[partition] = greater(commits->confirmed[partition], offset);
}

void commits_query_begin(struct commits *commits)
{
    for (unsigned p = 0; p < VERIFIER_PARTITIONS_MAX; p++) {
        commits->minimum[p] = greater(commits->confirmed[p], commits->stored[p]);
    }
}

void commits_query_end(struct commits *commits, const uint64_t offsets[VERIFIER_PARTITIONS_MAX])
{
    for (unsigned p = 0; p < VERIFIER_PARTITIONS_MAX; p++) {
        if (offsets[p] < commits->minimum[p]) {
            commits->regressions++;
        }
        commits->stored[p] = greater(commits->stored[p], offsets[p]);
    }
}
