/* Tests the decision to repeat a request, for every row of the table of errors. */
#include "node/base/retry.h"
#include "proto/error.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

/* clang-format off */
static const char passing[] =
    /* An election or a move ends them. */
    " not_leader leader_not_available not_replica outcome_unknown fenced_epoch shutting_down replica_failed"
    " not_enough_replicas"
    /* Another attempt may get through. */
    " canceled timed_out closed connection_refused connection_lost unreachable interrupted remote_unavailable"
    " transaction_unverified"
    /* Work that has begun ends them. */
    " out_of_memory overloaded coordinator_loading earlier_batch_missing not_ready queue_loading"
    " transaction_ending unstable_offset offset_not_available"
    /* Retention frees the disk. log_client_failure reports these two at once to a client that waits. */
    " no_space read_only ";
/* Only a user or an operator ends these, although clients retry them. */
static const char lasting[] =
    " group_full too_many_producers too_many_transactions queue_full queue_state_full ";
/* clang-format on */

static bool has_error(const char *list, int code)
{
    char word[64];
    snprintf(word, sizeof word, " %s ", error_name(code));
    return strstr(list, word) != NULL;
}

TEST(test_retry_helps_only_against_an_error_that_passes_by_itself)
{
#define X(name, number, cls, text) number,
    static const int codes[] = {0, ERROR_TABLE(X)};
#undef X
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        const int code = codes[i];
        if (error_class_of(code) == ERROR_RETRIABLE && has_error(passing, code) == has_error(lasting, code))
            fail_msg("decide whether %s passes by itself, and add it to one list", error_name(code));
        if (retry_can_help(code) != has_error(passing, code))
            fail_msg("retry_can_help misjudges %s", error_name(code));
    }
}
