/* Tests the checkers. It enables each sabotage (a deliberate bug) in turn, together with the faults that
 * expose it, and requires at least one run to fail. */
#include "node/consensus/consensus.h"
#include "proto/util/memory.h"
#include "tests/sim/clients/members.h"
#include "tests/sim/sabotages.h"
#include "tests/sim/suite.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct {
    const char *name;
    const char *text;
} table[] = {{"NONE", "no bug"},
#define X(name, text) {#name, text},
             SABOTAGE_TABLE(X)
#undef X
};

/* ---- names ---- */

static bool name_is(const char *upper, const char *text, size_t size)
{
    size_t i = 0;
    for (; i < size && upper[i] != '\0'; i++)
        if (upper[i] != toupper((unsigned char)text[i]))
            return false;
    return i == size && upper[i] == '\0';
}

static int print_name(unsigned sabotage)
{
    int n = 0;
    for (; table[sabotage].name[n] != '\0'; n++)
        putchar(tolower((unsigned char)table[sabotage].name[n]));
    return n;
}

static void list_names(void)
{
    enum { NAME_WIDTH = 28 };
    for (unsigned i = 0; i < SABOTAGES; i++) {
        printf("  ");
        int size = print_name(i);
        printf("%*s %s\n", NAME_WIDTH - size, "", table[i].text);
    }
}

void sabotage_print(enum sabotage sabotage)
{
    print_name(sabotage);
}

bool sabotage_parse(const char *text, enum sabotage *sabotage)
{
    for (*sabotage = SABOTAGE_NONE; *sabotage < SABOTAGES; (*sabotage)++)
        if (name_is(table[*sabotage].name, text, strlen(text)))
            return true;
    list_names();
    return false;
}

/* ---- running the sabotages ---- */

#define F(name) FAULT_BIT(FAULT_##name)

enum { CALM = 1, SLOW_DISKS = 2, SLOW_NETWORK = 3, SHORT_MS = 1000, LONG_MS = 8000 };

static const uint64_t power = F(CRASH) | F(CRASH_ALL) | F(CRASH_SOME);
static const uint64_t cuts = F(ISOLATE) | F(CUT) | F(SPLIT);

struct sabotage_test {
    enum sabotage sabotage;
    uint64_t faults;
    unsigned profile; /* Nemesis profile, or 0 to derive it from the seed. */
    enum scenario_kind scenario;
    uint64_t duration_ms; /* Duration of the fault phase, or 0 to derive it from the seed. */
};

/* Part of the message of the checker that a sabotage tests. A run with a backup has so many phases that any
 * other failure says nothing about that checker. */
static const char *const expected_violations[SABOTAGES] = {
    [SABOTAGE_LIMIT_RETRIED] = "has not answered",
    [SABOTAGE_AUDIT_NOT_RETRIED] = "__audit is incomplete",
    [SABOTAGE_AUDIT_REPEATED] = "__audit repeats",
    [SABOTAGE_LOSS_EXCEEDED] = "whose loss nobody has accepted",
    [SABOTAGE_LOSS_FORGOTTEN] = "no open loss is recorded",
    [SABOTAGE_DELETED_RANGE_KEPT] = "keeps deleted records",
    [SABOTAGE_ONLY_REPLICA_TAKEN] = "has taken over an only replica",
    [SABOTAGE_FORMER_DIRECTORY_VOTES] = "votes without a repair",
    [SABOTAGE_STAND_IN_HIDDEN] = "locks out the former directory",
    [SABOTAGE_SET_ASIDE_FORGOTTEN] = "set-aside file",
    [SABOTAGE_ERASURE_SKIPS_WAL] = "has not erased",
    [SABOTAGE_ERASURE_UNSEALED] = "misses the erasure deadline",
    [SABOTAGE_OFFSET_STUCK] = "stalled commit:",
    [SABOTAGE_RESUMED_EARLY] = "repeat without a fault:",
    [SABOTAGE_LAG_NEEDS_OWNER] = "wrong lag:",
    [SABOTAGE_SHARE_START_STUCK] = "stalled commit:",
    [SABOTAGE_WAITER_NOT_OFFERED] = "work conservation:",
    [SABOTAGE_TURN_NOT_ENDED] = "fairness:",
    [SABOTAGE_OFFER_PRIORITY_IGNORED] = "message priority:",
    [SABOTAGE_RATE_PER_PARTITION] = "rate:",
    [SABOTAGE_POISON_STAYS_FIRST] = "progress beside",
    [SABOTAGE_FULL_TARGET_BLOCKS] = "beside a full target",
    [SABOTAGE_DECLINE_BLOCKS_MOVE] = "declined messages instead of",
    [SABOTAGE_ROUTED_WITHOUT_DEATHS] = "dead letter",
    [SABOTAGE_EXCHANGE_DELAY_SKIPPED] = "ignores the delay",
    [SABOTAGE_PURGE_TAKES_DELAYED] = "which a purge had to spare",
    [SABOTAGE_WAITING_COPIES_UNLIMITED] = "which accepts more",
    [SABOTAGE_CUT_STAGGERED] = "was never sent",
    [SABOTAGE_OWNED_BY_TERM] = "into the archive of the",
    [SABOTAGE_ROLLBACK_FORGOTTEN] = "although its archive is ahead",
    [SABOTAGE_CLAIM_IGNORED] = "an archive that is claimed",
    [SABOTAGE_START_UNCHECKED] = "the old primary confirms writes after a restart",
    [SABOTAGE_SETTING_SHORTENS_WINDOW] = "the window from",
    [SABOTAGE_FENCE_IGNORED] = "the old primary accepts writes",
    [SABOTAGE_INTACT_LOG_JUMPS] = "although it ran without",
    [SABOTAGE_OFFSETS_REUSED] = "but its next record is at",
    [SABOTAGE_PRODUCER_IDS_REUSED] = "share the producer id",
    [SABOTAGE_STALE_UNNAMED] = "does not name it as stale",
    [SABOTAGE_SECTION_SWEPT] = "the archive cannot be read",
    [SABOTAGE_SWEPT_TOO_EARLY] = "which is not in the bucket",
    [SABOTAGE_DAMAGE_FORGOTTEN] = "whose damage is no longer reported",
    [SABOTAGE_DAMAGE_UNREPAIRED] = "is not repaired",
};

static unsigned seeds_until_caught(const struct suite_options *o, const struct run_options *run,
                                   char *violation)
{
    struct suite_result *r = memory_alloc(sizeof(*r));
    struct suite_options options = *o;
    options.run = *run;
    options.quiet = true;
    options.stop_at_first = !o->rates;
    options.twice = false;
    options.expected = expected_violations[run->sabotage];
    suite_run(&options, r);
    unsigned seeds = r->failed > 0 ? (unsigned)(r->first_failed - run->seed) + 1 : 0;
    if (o->rates)
        printf("%" PRIu64 " of %" PRIu64 " seeds: ", r->failed, r->done);
    snprintf(violation, VIOLATION_SIZE, "%s", r->violation);
    free(r);
    return seeds;
}

/* Returns the number of native group members. Only the bugs in partition ownership need members. */
static unsigned members_for(enum sabotage sabotage)
{
    return sabotage == SABOTAGE_OWNER_IGNORED || sabotage == SABOTAGE_REVOCATION_UNCONFIRMED ||
                   sabotage == SABOTAGE_ASSIGNED_WHILE_REVOKING || sabotage == SABOTAGE_ERASURE_SKIPS_WAL
               ? MEMBERS_MAX
               : 0;
}

/* Returns RUN_KAFKA_ON for bugs in the Kafka frontend, which are the only ones that need Kafka clients. */
static enum run_kafka kafka_for(enum sabotage sabotage)
{
    return sabotage == SABOTAGE_REJECTION_FORGOTTEN || sabotage == SABOTAGE_GENERATION_IGNORED ||
                   sabotage == SABOTAGE_REVOCATION_UNCONFIRMED ||
                   sabotage == SABOTAGE_ASSIGNED_WHILE_REVOKING ||
                   sabotage == SABOTAGE_CONVERSION_DROPS_OWNERS || sabotage == SABOTAGE_OFFSET_RECORD_HIDDEN
               ? RUN_KAFKA_ON
               : RUN_KAFKA_OFF;
}

/* Returns RUN_SECURITY_ON for the bugs that only show if access control is enforced. */
static enum run_security security_for(enum sabotage sabotage)
{
    return (sabotage >= SABOTAGE_LOGIN_BEFORE_READY && sabotage <= SABOTAGE_QUOTA_IGNORED) ||
                   sabotage == SABOTAGE_AUDIT_NOT_RETRIED || sabotage == SABOTAGE_AUDIT_REPEATED
               ? RUN_SECURITY_ON
               : RUN_SECURITY_OF_SEED;
}

static bool causes_pauses(enum sabotage sabotage)
{
    return sabotage == SABOTAGE_LINK_NOT_BYPASSED || sabotage == SABOTAGE_SLOW_DISK_LEADS ||
           sabotage == SABOTAGE_FROZEN_UNNOTICED;
}

/* Returns the average number of seeds needed to detect the sabotage, or 0 if any of the `tries` missed it. */
static double average_seeds_until_caught(const struct suite_options *o, const struct sabotage_test *p,
                                         unsigned tries, char *violation)
{
    /* The cores of a host sync their WALs with other code, so that sabotage has further tries with two. */
    const unsigned all_tries = p->sabotage == SABOTAGE_WAL_NOT_SYNCED ? 2 * tries : tries;
    unsigned sum = 0;
    for (unsigned t = 0; t < all_tries; t++) {
        struct run_options run = {.seed = o->run.seed + t * 100000,
                                  .cores = t < tries ? 0 : 2,
                                  .faults = p->faults,
                                  .profile = p->profile,
                                  .scenario = p->scenario,
                                  .duration_ms = p->duration_ms,
                                  .members = 1 + members_for(p->sabotage),
                                  .kafka = kafka_for(p->sabotage),
                                  .security = security_for(p->sabotage),
                                  .judges_pauses = causes_pauses(p->sabotage),
                                  .sabotage = p->sabotage};
        unsigned seeds = seeds_until_caught(o, &run, violation);
        if (seeds == 0)
            return 0;
        sum += seeds;
    }
    return (double)sum / all_tries;
}

int suite_sabotage(const struct suite_options *o, unsigned tries, const char *only)
{
    const struct sabotage_test tests[] = {
        {SABOTAGE_ACK_BEFORE_SYNC, power, 0, NO_SCENARIO, 0},
        {SABOTAGE_SYNC_ERROR_IGNORED, F(SYNC_ERROR) | F(CRASH), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_DIRECTORY_NOT_SYNCED, power | F(CHURN) | F(GROW), 0, NO_SCENARIO, 0},
        {SABOTAGE_TORN_TAIL_ACCEPTED, F(CRASH_ALL) | F(CRASH_SOME), SLOW_DISKS, NO_SCENARIO, 0},
        {SABOTAGE_CORRUPTION_TRUNCATED, F(BIT_FLIP) | F(LOST_WRITE) | F(MISDIRECTED), 0, NO_SCENARIO, 0},
        {SABOTAGE_PATCH_DIFFERS, F(BIT_FLIP), CALM, NO_SCENARIO, 0},
        {SABOTAGE_HOLE_CUTS_LOG, F(BIT_FLIP) | F(LOST_WRITE) | F(CRASH_ALL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_LOSS_FORGOTTEN, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_LOSS_EXCEEDED, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_LOST_MARKER_OMITTED, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_SET_ASIDE_FORGOTTEN, F(TRUNCATE_LOG), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ERASURE_SKIPS_WAL, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_ERASURE_UNSEALED, 0, CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SNAPSHOT_CHUNK_REPEATED, F(WIPE), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SHORT_LOG_SERVED, F(TRUNCATE_LOG), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_NOT_SYNCED, power, 0, NO_SCENARIO, 0},
        {SABOTAGE_WAL_FREED_EARLY, F(CRASH) | F(STALL_CHECKPOINT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_RELOG_INCOMPLETE, F(CRASH), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_RELOG_NOT_AWAITED, F(CRASH), CALM, NO_SCENARIO, 0},
        {SABOTAGE_WAL_FENCE_SKIPPED, power | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_WAL_ROLL_NOT_SYNCED, F(CRASH), CALM, NO_SCENARIO, 0},
        {SABOTAGE_WAL_ROLL_NOT_REPLAYED, F(CRASH_ROLL), SLOW_DISKS, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_OLD_SEGMENT_REPLAYED, F(CRASH), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_STALE_FRAME, F(CRASH), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WAL_LOSS_IGNORED, F(CORRUPT_WAL), 0, NO_SCENARIO, 0},
        {SABOTAGE_DOUBT_IGNORED, F(CORRUPT_WAL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ACK_BEFORE_QUORUM, power | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_VOTE_FORGOTTEN, F(CRASH) | F(SPLIT), SLOW_DISKS, SCENARIO_VOTER_CRASH, 0},
        {SABOTAGE_CORRUPT_REPLICA_VOTES, F(TRUNCATE_LOG), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_WIPED_REPLICA_VOTES, F(WIPE), 0, NO_SCENARIO, 0},
        {SABOTAGE_WIPED_FLAG_LOST, F(WIPE), 0, NO_SCENARIO, 0},
        {SABOTAGE_MAJORITY_BOOTSTRAPS, F(WIPE), CALM, SCENARIO_LOST_MAJORITY, SHORT_MS},
        {SABOTAGE_OUTDATED_ACCEPTED, F(WIPE) | F(CRASH_ALL), CALM, SCENARIO_LOST_MAJORITY, 0},
        {SABOTAGE_CONTRADICTION_IGNORED, F(WIPE), CALM, SCENARIO_LOST_MAJORITY, SHORT_MS},
        {SABOTAGE_COMMIT_INDEX_FORGOTTEN, F(WIPE), CALM, SCENARIO_LOST_MAJORITY, SHORT_MS},
        {SABOTAGE_INTACT_LOG_JUMPS, F(WIPE), CALM, SCENARIO_LOST_MAJORITY, SHORT_MS},
        {SABOTAGE_SHORTEST_RECOVERED, F(WIPE), CALM, SCENARIO_LOST_MAJORITY, SHORT_MS},
        {SABOTAGE_STALE_LEADER_READS, F(ISOLATE), CALM, SCENARIO_DEPOSED_LEADER, 0},
        {SABOTAGE_QUIET_FOREVER, F(FREEZE) | F(ISOLATE) | F(GROW), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_QUIET_TOO_EARLY, F(SLOW_DISK) | F(GROW) | cuts, 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_LINK_NOT_BYPASSED, F(SPLIT) | F(CUT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SLOW_DISK_LEADS, F(SLOW_DISK), CALM, NO_SCENARIO, 0},
        {SABOTAGE_FROZEN_UNNOTICED, F(FREEZE), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SEARCH_SKIPS, F(GROW), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_PRODUCERS_FORGOTTEN, F(CUT) | F(KILL), CALM, SCENARIO_LOST_ACKS, 0},
        {SABOTAGE_UNCOMMITTED_SERVED, cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_KEY_NOT_REPLICATED, F(KILL), 0, NO_SCENARIO, 0},
        {SABOTAGE_SETTLEMENT_MISDIRECTED, F(RESET), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_DETACHED_LEASE_REVOKED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_LOST_LEASE_CONFIRMED, cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_EVENT_SKIPPED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_CANCEL_NOT_RELAYED, F(RESET), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_RETRY_ACCEPTED, F(RESET) | F(ISOLATE) | F(CUT), 0, NO_SCENARIO, 0},
        {SABOTAGE_PRODUCERS_EXPIRE_EARLY, F(RESET) | F(ISOLATE) | F(CUT), 0, NO_SCENARIO, 0},
        {SABOTAGE_REJECTION_FORGOTTEN, F(KILL) | F(CRASH_ALL) | F(SLOW_DISK) | F(DISK_FULL) | F(ISOLATE), 0,
         NO_SCENARIO, LONG_MS},
        {SABOTAGE_COMMIT_IN_MEMORY, F(ISOLATE) | F(KILL_CLIENT), CALM, SCENARIO_DEPOSED_LEADER, 0},
        {SABOTAGE_OWNER_IGNORED, F(KILL), 0, NO_SCENARIO, 0},
        {SABOTAGE_GENERATION_IGNORED, F(KILL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REVOCATION_UNCONFIRMED, F(KILL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ASSIGNED_WHILE_REVOKING, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_CONVERSION_DROPS_OWNERS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_OFFSET_RECORD_HIDDEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_IDENTITY_IGNORED, F(SWAP), 0, NO_SCENARIO, 0},
        {SABOTAGE_NO_BACK_PRESSURE, F(SLOW_DISK) | F(ISOLATE), SLOW_DISKS, NO_SCENARIO, 0},
        {SABOTAGE_RETENTION_TOO_EARLY, F(KILL_CLIENT), 0, NO_SCENARIO, 0},
        {SABOTAGE_OWN_CLOCK_TRUSTED, F(CLOCK), 0, NO_SCENARIO, 0},
        {SABOTAGE_STAMPED_BY_OWN_CLOCK, F(CLOCK), 0, NO_SCENARIO, 0},
        {SABOTAGE_TIME_SET_ALONE, F(CLOCK) | F(KILL), 0, NO_SCENARIO, 0},
        {SABOTAGE_LISTENERS_UNPUBLISHED, F(KILL), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_EVENTS_UNREAD, F(KILL), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_AUDIT_NOT_RETRIED, cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_AUDIT_REPEATED, cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_ACCESS_READY_EARLY, F(KILL), 0, NO_SCENARIO, 0},
        {SABOTAGE_ACCESS_CHANGE_REPEATED, F(KILL) | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_LOGIN_BEFORE_READY, F(KILL) | F(WIPE), 0, NO_SCENARIO, 0},
        {SABOTAGE_PROOF_IGNORED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_DELETED_USER_SERVED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SIGNATURE_IGNORED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SESSION_NEVER_EXPIRES, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_LOGOUT_IGNORED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_WRITE_UNCHECKED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ROLE_KEPT, F(KILL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REVOCATION_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ACLS_FORGOTTEN, F(KILL) | F(WIPE), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_USERS_SEEDED_AGAIN, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_QUOTA_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_METADATA_COMMAND_SKIPPED, F(CHURN), CALM, NO_SCENARIO, 0},
        {SABOTAGE_NEWCOMER_BOOTSTRAPS, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_TOMBSTONE_SKIPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ERASED_TOO_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_STALE_MOVE, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_NODE_ID_REUSED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_RETIRED_ACCEPTED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_HOST_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_HOST_VOTES_TWICE, F(SLOW_DISK), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_CORE_VOTES, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SURPLUS_CORE_KEPT, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_LEASE_UNCOMMITTED, F(ISOLATE), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_END_MISNAMED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_END_UNRECORDED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SAMPLING_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SPANS_NOT_RETRIED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_PLAN_KEPT, cuts, 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_TIED_ENTRY_ALONE, power, SLOW_DISKS, NO_SCENARIO, LONG_MS},
        {SABOTAGE_OPEN_RANGE_TRIMMED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_KEY_FREED_ON_RETRY, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_CONSUMER_SELECTOR_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_KEY_AFFINITY_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_MOVE_REPEATED, F(RESET) | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_SCAN_POSTPONES_RELOCATION, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_RELOCATION_RENUMBERS, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_IGNORED_DELAY_REORDERS, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_DELIVERED_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_FRAGMENT_MISPLACED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_RESENT_OFFSET_WRONG, F(RESET) | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_PUBLISH_REPEATED, F(RESET) | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_QUEUE_TXN_SENDS_EARLY, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_QUEUE_TXN_ACKS_EARLY, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_QUEUE_TXN_ACKS_LOST, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_IN_FLIGHT_UNLIMITED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_TAKEN_STILL_COUNTED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_STORED_COUNT_WRONG, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_OFFSETS_COUNT_AS_MESSAGES, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_COPIES_COUNT_AS_MESSAGES, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SEEK_ONLY_FORWARD, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_REDELIVERED_BY_OFFSET, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_PACE_IGNORED, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_QUEUE_DELAY_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_HEADERS_TRUSTED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_POLICY_ONLY_FOR_NEW, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_POLICY_TTL_TAKES_BACKLOG, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_NAMES_UNGATED, F(ISOLATE) | F(FREEZE), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_TOPIC_CHANGE_UNAWAITED, F(ISOLATE) | F(SLOW_DISK), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ROUTING_UNLEASED, cuts | F(FREEZE) | F(SLOW_DISK), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REDRIVEN_TO_TOPIC, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REOPENED_WITHOUT_KEY, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_EDIT_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_EDIT_CONFLICT_HIDDEN, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_DELETION_UNNOTICED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_HOLDER_MISNAMED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_QUEUE_SEARCH_SKIPS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_TAIL_SKIPS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_WAITER_NOT_OFFERED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_TURN_NOT_ENDED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_OFFER_PRIORITY_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_RATE_PER_PARTITION, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_POISON_STAYS_FIRST, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_LAGGARD_COUNTED, F(DISK_FULL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_AMQP1_ACCEPTED_EARLY, F(KILL) | cuts, 0, NO_SCENARIO, 0},
        {SABOTAGE_STREAM_SKIPS, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_HIGH_PRIORITIES_EQUAL, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_EXACT_TIME_REPEATED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_LAST_ATTEMPT_SHARED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_PUSHED_UNHEARD, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_WAITING_NOT_PENDING, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_ADVISORY_UNSTORED, F(KILL) | cuts, 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_TRANSIENT_OVERFLOW_DROPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_CLEANUP_UNFENCED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_STOMP_RECEIPT_EARLY, F(KILL) | cuts, 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_STREAM_READ_UNCONFIRMED, cuts | F(FREEZE), 0, NO_SCENARIO, LONG_MS},
        {SABOTAGE_STREAM_CONDITION_STALE, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOVALS_FORGOTTEN, F(KILL) | F(STOP), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ID_RUN_NOT_MERGED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_ID_REMOVED_WITH_RECORD, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_REMOVED_SERVED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_WEBHOOK_UNCONFIRMED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_FIFO_DUPLICATE_ROUTED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_FIFO_GROUP_OVERTAKEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SUBSCRIPTION_SKIPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_PULSAR_RECEIPT_EARLY, F(KILL) | F(ISOLATE), 0, NO_SCENARIO, 0},
        {SABOTAGE_CHAIN_NAME_UNCHECKED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_NAME_CLAIM_LOCAL, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_CHAIN_MARK_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_RESULT_SKIPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_INTEREST_NOT_RESENT, F(RESET) | F(STOP), 0, NO_SCENARIO, 0},
        {SABOTAGE_STALE_CONTRACT, F(RESET) | F(STOP), 0, NO_SCENARIO, 0},
        {SABOTAGE_PULSAR_ACK_TOO_FAR, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_PULSAR_SEEK_FORGOTTEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_PULSAR_BATCH_DIVIDED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_PULSAR_ABANDONED_CONSUMER_STAYS, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_GROUP_SERVED_TWICE, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_GROUP_MESSAGE_DROPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_REMOVAL_UNFENCED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REMOVAL_ASKS_ONE_LOG, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REMOVAL_IGNORES_LEASES, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_PURGE_TAKES_HELD, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_OUTAGE_IS_INACTIVITY, F(FREEZE), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_ONLY_REQUESTS_ARE_USE, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ABSENT_CONSUMER_IGNORED, F(KILL) | F(FREEZE), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ABANDONED_REVIVES, F(KILL) | F(DRAIN), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_COMMAND_UNGATED, F(KILL_CLIENT), CALM, SCENARIO_UPGRADE, LONG_MS / 2},
        {SABOTAGE_FRAME_UNGATED, F(KILL_CLIENT), CALM, SCENARIO_UPGRADE, LONG_MS / 2},
        {SABOTAGE_LEVEL_UNRECORDED, F(KILL_CLIENT), CALM, SCENARIO_UPGRADE, LONG_MS / 2},
        {SABOTAGE_OLD_PEER_ACCEPTED, F(KILL_CLIENT), CALM, SCENARIO_UPGRADE, LONG_MS / 2},
        {SABOTAGE_OFFSET_STUCK, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_RESUMED_EARLY, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_LAG_NEEDS_OWNER, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_SHARE_START_STUCK, 0, CALM, NO_SCENARIO, 0},
        {SABOTAGE_DELETED_RANGE_KEPT, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_ONLY_REPLICA_TAKEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_FORMER_DIRECTORY_VOTES, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_STAND_IN_HIDDEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_LIMIT_RETRIED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_FULL_TARGET_BLOCKS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_DECLINE_BLOCKS_MOVE, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_ROUTED_WITHOUT_DEATHS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_EXCHANGE_DELAY_SKIPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_PURGE_TAKES_DELAYED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_WAITING_COPIES_UNLIMITED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_DECLINE_UNCOUNTED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SUBSCRIBER_VETOES, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_CHECK_OVERTAKEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_SCHEMA_REVISION_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_COPY_MISPLACED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_MIGRATION_UNGUARDED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_HORIZON_BY_TIME, F(SLOW_DISK), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_SWAP_BEFORE_SYNC, F(CRASH_ALL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ABORTED_SUPERSEDES, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_TOMBSTONE_REMOVED_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_COMPRESSED_UNTRACED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_TRACE_FAILURE_HIDDEN, cuts, CALM, NO_SCENARIO, 0},
        {SABOTAGE_CUT_STAGGERED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_OWNED_BY_TERM, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ROLLBACK_FORGOTTEN, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_CLAIM_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_START_UNCHECKED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_OFFSETS_REUSED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_PRODUCER_IDS_REUSED, F(KILL) | F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_SETTING_SHORTENS_WINDOW, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_FENCE_IGNORED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_STALE_UNNAMED, cuts, CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_SECTION_SWEPT, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_SWEPT_TOO_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_DAMAGE_FORGOTTEN, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_DAMAGE_UNREPAIRED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_CHUNK_UNVERIFIED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_EVICTED_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_EVICTION_DELETES, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_REMOTE_BYTES_TWICE, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_START_STALE, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_TRIM_SKIPPED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_ABORTS_LOST, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_CHUNK_OVERLAPS, F(KILL), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_NAME_REUSED, F(KILL), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_HOLE_FAILS, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_REMOTE_ERROR_RESETS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_CORRUPTION_SERVED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_READ_BLOCKS, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_REMOTE_ORPHANS_KEPT, F(KILL), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_REMOTE_SWEPT_EARLY, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS / 2},
        {SABOTAGE_BATCH_UNVERIFIED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_UNSTABLE_SERVED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_CHECKPOINT_ABORTS_LOST, F(KILL), CALM, NO_SCENARIO, 0},
        {SABOTAGE_ABORT_UNLISTED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_ABORTED_QUEUED, F(KILL_CLIENT), CALM, NO_SCENARIO, SHORT_MS},
        {SABOTAGE_OPEN_TRANSACTIONS_FORGOTTEN, F(KILL) | F(CRASH_ALL), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_MARKER_REPEATED, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
        {SABOTAGE_MARKERS_NOT_RESENT, F(CRASH) | F(ISOLATE), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_MARKERS_BEFORE_DECISION, F(SLOW_DISK), SLOW_DISKS, NO_SCENARIO, LONG_MS},
        {SABOTAGE_ZOMBIE_ACCEPTED, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_EPOCH_KEPT, F(KILL_CLIENT), CALM, NO_SCENARIO, LONG_MS},
        {SABOTAGE_PENDING_OFFSET_VISIBLE, F(KILL_CLIENT), CALM, NO_SCENARIO, 0},
    };
    unsigned tested = 0, missed = 0;
    for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++) {
        char violation[VIOLATION_SIZE];
        const char *name = table[tests[i].sabotage].name;
        if (only != NULL && !name_is(name, only, strlen(only)))
            continue;
        double seeds = average_seeds_until_caught(o, &tests[i], tries, violation);
        if (seeds > 0)
            printf("%-28s caught in %.1f seeds: %s\n", name, seeds, violation);
        else
            printf("%-28s NOT caught in %" PRIu64 " seeds\n", name, o->runs);
        fflush(stdout);
        tested++;
        missed += seeds <= 0;
    }
    if (tested == 0) {
        fprintf(stderr, "sim: --only %s matches no sabotage that --sabotage tests; use one of:\n", only);
        for (size_t i = 0; i < sizeof(tests) / sizeof(tests[0]); i++)
            fprintf(stderr, "  %s\n", table[tests[i].sabotage].name);
        return 2;
    }
    return missed != 0;
}
