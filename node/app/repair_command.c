/* The offline repair commands; see repair_command.h. */
#include "node/app/repair_command.h"
#include "node/app/join.h"
#include "node/cluster/metadata/metadata.h"
#include "node/config/cores.h"
#include "node/config/identify.h"
#include "node/storage/directory/address_book.h"
#include "node/storage/directory/core_dirs.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/format.h"
#include "node/storage/journal/journal_doubt.h"
#include "proto/directory_advice.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* The doubtful writes of all cores. */
struct doubt_list {
    unsigned count;
    bool has_metadata;
    size_t size;
    char text[800]; /* A line for each of the first ones. */
};

struct repair_run {
    struct env *env;
    const struct node_config *config;
    enum repair_command command;
    struct data_dir *data_dir;
    struct journal *journal;
    unsigned count;    /* Number of replicas that the command changed. */
    uint64_t sequence; /* Sequence number of the last journal record written. */
    int status;        /* The first error, or 0. */
    bool is_closed;
    struct doubt_list *doubts;
    char *report; /* May be NULL. */
    struct error *error;
};

__attribute__((format(printf, 2, 3))) static void set_report(struct repair_run *r, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(r->report, r->report != NULL ? REPAIR_REPORT_SIZE : 0, format, arguments);
    va_end(arguments);
}

static enum journal_mark mark_of(const struct repair_run *r, uint64_t group_id)
{
    struct journal_group state;
    journal_get(r->journal, group_id, &state);
    return state.mark;
}

static void note_partition(void *data, uint64_t group_id)
{
    *(bool *)data |= group_id != METADATA_GROUP_ID;
}

/* Returns true if the node has been part of a cluster: it has partitions, or committed or corrupt
 * metadata. */
static bool holds_data(const struct repair_run *r)
{
    struct journal_group metadata;
    journal_get(r->journal, METADATA_GROUP_ID, &metadata);
    bool found = metadata.commit_index != 0 || metadata.snapshot.size > 0 || metadata.corrupt;
    journal_each(r->journal, note_partition, &found);
    return found;
}

static int repair_directory(struct repair_run *r);

static bool is_first_core(const struct repair_run *r)
{
    return core_of_node(r->config->node_id) == 0;
}

/* Runs the command of core 0, which has checked its conditions and holds its lock, on the other cores. */
static int repair_other_cores(struct repair_run *r)
{
    uint64_t cores = is_first_core(r) ? core_dirs_list(r->env, r->config->data_dir) : 0;
    struct node_config *config = memory_alloc(sizeof *config);
    int rv = 0;
    for (uint32_t core = 1; rv == 0 && core < HOST_CORES_MAX; core++) {
        struct identity identity;
        config_of_core(r->config, core, config);
        if (!(cores & UINT64_C(1) << core) ||
            data_dir_read_identity(r->env, config->data_dir, &identity) == ERR_NOT_FOUND)
            continue;
        struct repair_run other = {.env = r->env,
                                   .config = config,
                                   .command = r->command,
                                   .doubts = r->doubts,
                                   .report = r->report,
                                   .error = r->error};
        rv = repair_directory(&other);
        r->count += other.count;
    }
    free(config);
    return rv;
}

/* ---- the commands ---- */

static int force_bootstrap(struct repair_run *r)
{
    if (holds_data(r)) {
        return error_set(
            r->error, ERR_EXISTS,
            "%s already belongs to a cluster, and nothing was changed: --force-bootstrap is for an empty "
            "node",
            r->config->data_dir);
    }
    r->sequence = journal_put_mark(r->journal, METADATA_GROUP_ID, JOURNAL_MARK_BOOTSTRAP);
    set_report(r,
               "node %" PRIu32 " will bootstrap a new cluster with a majority of empty nodes, unless a peer "
               "reports data. Start it without --force-bootstrap",
               r->config->node_id);
    return 0;
}

static void mark_for_recovery(void *data, uint64_t group_id)
{
    struct repair_run *r = data;
    if (group_id == METADATA_GROUP_ID)
        journal_put_must_skip(r->journal, group_id, true);
    r->sequence = journal_put_mark(r->journal, group_id, JOURNAL_MARK_RECOVER);
    r->count++;
}

static int force_recover(struct repair_run *r)
{
    if (is_first_core(r) && !holds_data(r)) {
        return error_set(
            r->error, ERR_NOT_FOUND,
            "%s holds no data to recover from: run --force-recover on a node that has kept its disk",
            r->config->data_dir);
    }
    int rv = repair_other_cores(r);
    if (rv != 0)
        return rv;
    journal_each(r->journal, mark_for_recovery, r);
    set_report(r,
               "%u replicas of node %" PRIu32
               " may now lead without an intact majority; records that only the "
               "lost disks had will be lost. Start all nodes, this one without --force-recover",
               r->count, r->config->node_id);
    return 0;
}

/* Renames the replica's directory to discarded-ID-TIME. This happens before the journal is updated. After a
 * crash between the two steps, the replica is still marked as stopped and the command can be repeated. */
static int move_aside(const struct repair_run *r, uint64_t group_id)
{
    char from[FORMAT_PATH_MAX], groups[FORMAT_PATH_MAX], to[FORMAT_PATH_MAX], name[64];
    snprintf(name, sizeof name, "discarded-%016" PRIx64 "-%" PRId64, group_id, env_wall_ms(r->env));
    data_dir_group_path(r->data_dir, group_id, from, sizeof from);
    format_path(groups, r->config->data_dir, "groups");
    format_path(to, r->config->data_dir, name);
    int rv = env_rename(r->env, from, to);
    if (rv == 0 || rv == ERR_NOT_FOUND)
        rv = env_dir_sync(r->env, r->config->data_dir);
    return rv != 0 ? rv : env_dir_sync(r->env, groups);
}

static void discard_if_stopped(void *data, uint64_t group_id)
{
    struct repair_run *r = data;
    if (r->status != 0 || mark_of(r, group_id) != JOURNAL_MARK_CONTRADICTED)
        return;
    r->status = move_aside(r, group_id);
    if (r->status != 0)
        return;
    journal_delete_group(r->journal, group_id);
    r->sequence = journal_put_wiped(r->journal, group_id);
    r->count++;
}

static int discard_stopped_replicas(struct repair_run *r)
{
    if (mark_of(r, METADATA_GROUP_ID) == JOURNAL_MARK_CONTRADICTED) {
        return error_set(
            r->error, ERR_CLUSTER_MISMATCH,
            "the metadata replica is stopped, so no partition of this node fits the running cluster, and "
            "nothing was changed. " SET_ASIDE_ADVICE("To give up this node's history"));
    }
    int rv = repair_other_cores(r);
    if (rv != 0)
        return rv;
    bool has_other_cores = r->count > 0;
    journal_each(r->journal, discard_if_stopped, r);
    if (r->status != 0)
        error_set(r->error, r->status, "cannot move a replica's directory within %s: %s", r->config->data_dir,
                  error_text(r->status));
    else if (r->count == 0)
        set_report(r, "no replica in %s is stopped by a contradiction", r->config->data_dir);
    else
        set_report(r,
                   "%u replicas were moved to %s/discarded-*%s. Start the node without "
                   "--discard-stopped-replicas: their leaders refill them",
                   r->count, r->config->data_dir, has_other_cores ? " or cores/*/discarded-*" : "");
    return r->status;
}

static void mark_as_rolled_back(void *data, uint64_t group_id)
{
    struct repair_run *r = data;
    r->sequence = journal_put_must_skip(r->journal, group_id, true);
}

/* Peers compare generations only within a directory id, and the node chooses a new one if it has none. */
static int accept_restored_copy(struct repair_run *r)
{
    const char *directory = r->config->data_dir;
    struct address_book book;
    int rv = repair_other_cores(r);
    if (rv != 0)
        return rv;
    journal_each(r->journal, mark_as_rolled_back, r);
    rv = address_book_read(r->env, directory, &book);
    book.generation = (struct generation){0};
    if (rv == 0)
        rv = address_book_write(r->env, directory, &book);
    address_book_close(&book);
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        return error_set(r->error, rv, "cannot rewrite %s/addresses: %s; fix that and repeat the command",
                         directory, error_text(rv));
    }
    set_report(r,
               "the peers will accept this copy, although node %" PRIu32
               " has forgotten what it acknowledged "
               "since the copy was made. Start all nodes, this one without --accept-restored-copy",
               r->config->node_id);
    return 0;
}

/* The mark on the metadata replica keeps all others closed until they are marked too (decision 14). Nothing
 * could repair the only voter of the metadata log, and no empty directory can have taken its place. */
static int accept_former_directory(struct repair_run *r)
{
    struct journal_group metadata;
    struct address_book book;
    journal_get(r->journal, METADATA_GROUP_ID, &metadata);
    const bool is_alone = address_book_read(r->env, r->config->data_dir, &book) == 0 &&
                          book.generation.directory_id == 0 && r->config->peer_count <= 1 &&
                          data_dir_directory_id(r->data_dir) == 0;
    address_book_close(&book);

    if (is_first_core(r) && (!holds_data(r) || is_alone || metadata.members.is_only_voter)) {
        return error_set(
            r->error, ERR_NOT_FOUND,
            "%s is empty, or no other directory can have run in its place, and nothing was changed: check "
            "that the former disk is mounted, and start the node without --accept-former-directory",
            r->config->data_dir);
    }

    int rv = repair_other_cores(r);
    if (rv != 0)
        return rv;

    r->sequence = journal_put_wiped(r->journal, METADATA_GROUP_ID);
    set_report(r,
               "node %" PRIu32
               " keeps its records, and will serve and vote once a majority of the other nodes "
               "has brought it up to date. Start it without --accept-former-directory",
               r->config->node_id);
    return 0;
}

/* A lost tail is corruption, which this command does not accept. The first entry can be written again, and a
 * further core has no vote in the metadata log. */
static void drop_if_doubtful(void *data, uint64_t group_id)
{
    enum { LISTED_MAX = 8 };
    struct repair_run *r = data;
    struct doubt_list *d = r->doubts;
    struct journal_doubt doubt = journal_get_doubt(r->journal, group_id);
    bool is_metadata = group_id == METADATA_GROUP_ID;
    if (doubt.index <= 1 || doubt.index == JOURNAL_DOUBT_UNBOUNDED || (is_metadata && !is_first_core(r)))
        return;

    struct journal_group state;
    journal_get(r->journal, group_id, &state);
    d->has_metadata |= is_metadata;
    if (d->count++ < LISTED_MAX)
        d->size +=
            (size_t)snprintf(d->text + d->size, sizeof d->text - d->size,
                             "  Raft group %016" PRIx64 ": entries after %" PRIu64 ", up to %" PRIu64 "\n",
                             group_id, state.recorded_durable_index, doubt.index);

    if (r->command == REPAIR_DROP_DOUBTS) {
        journal_put_must_skip(r->journal, group_id, true);
        r->sequence = journal_clear_doubt(r->journal, group_id);
    }
}

static int drop_doubtful_writes(struct repair_run *r)
{
    const struct doubt_list *d = r->doubts;
    int rv = repair_other_cores(r);
    if (rv != 0)
        return rv;

    journal_each(r->journal, drop_if_doubtful, r);
    if (d->count == 0) {
        set_report(r, "no replica in %s has a doubtful write", r->config->data_dir);
        return 0;
    }

    set_report(
        r,
        "replicas with an invalid last write: %u\n%s"
        "Such a write was almost certainly incomplete, and not acknowledged. If it was corrupted instead, "
        "its records are lost, and the missing node's replica may stop when it returns. These partitions "
        "skip to much higher offsets. %s\n%s",
        d->count, d->text,
        d->has_metadata ? "The metadata is among them, so all others can skip too, and transactions, "
                          "group memberships and sessions can end."
                        : "No other partition is affected.",
        r->command == REPAIR_DROP_DOUBTS
            ? "The writes are dropped. Start the node without --drop-doubtful-writes"
            : "Nothing was changed. To accept this, repeat the command with --drop-doubtful-writes=yes");
    return 0;
}

/* The switch has no default, so that a new command does not compile without a decision. */
bool repair_command_can_jump(enum repair_command command)
{
    switch (command) {
    case REPAIR_FORCE_RECOVER:
    case REPAIR_ACCEPT_COPY:
    case REPAIR_SHOW_DOUBTS:
    case REPAIR_DROP_DOUBTS:
        return true;
    case REPAIR_NONE:
    case REPAIR_FORCE_BOOTSTRAP:
    case REPAIR_DISCARD_STOPPED:
    case REPAIR_ACCEPT_FORMER:
        break;
    }
    return false;
}

static int run_command(struct repair_run *r)
{
    switch (r->command) {
    case REPAIR_FORCE_BOOTSTRAP:
        return force_bootstrap(r);
    case REPAIR_FORCE_RECOVER:
        return force_recover(r);
    case REPAIR_ACCEPT_COPY:
        return accept_restored_copy(r);
    case REPAIR_ACCEPT_FORMER:
        return accept_former_directory(r);
    case REPAIR_SHOW_DOUBTS:
    case REPAIR_DROP_DOUBTS:
        return drop_doubtful_writes(r);
    default:
        return discard_stopped_replicas(r);
    }
}

/* ---- the journal ---- */

static void on_journal_durable(void *data, uint64_t sequence)
{
    (void)data, (void)sequence; /* sync_journal polls journal_durable instead. */
}

static void on_journal_failed(void *data, int status)
{
    ((struct repair_run *)data)->status = status;
}

static void on_journal_closed(void *data)
{
    ((struct repair_run *)data)->is_closed = true;
}

static int sync_journal(struct repair_run *r)
{
    while (journal_durable(r->journal) < r->sequence && r->status == 0 &&
           !journal_waits_for_space(r->journal))
        env_run_once(r->env, true);
    if (journal_durable(r->journal) >= r->sequence)
        return 0;
    int rv = r->status != 0 ? r->status : ERR_NO_SPACE;
    return error_set(r->error, rv, "cannot write the journal in %s: %s; fix that and repeat the command",
                     r->config->data_dir, error_text(rv));
}

static int run_on_journal(struct repair_run *r, struct logger *logger)
{
    const struct journal_options options = {.env = r->env,
                                            .logger = logger,
                                            .path = data_dir_journal_path(r->data_dir),
                                            .owner = data_dir_owner(r->data_dir),
                                            .durable = on_journal_durable,
                                            .failed = on_journal_failed,
                                            .data = r};
    int rv = journal_open(&options, &r->journal, r->error);
    if (rv != 0)
        return rv;
    rv = run_command(r);
    if (rv == 0)
        rv = sync_journal(r);
    journal_close(r->journal, on_journal_closed, r);
    while (!r->is_closed)
        env_run_once(r->env, true);
    return rv;
}

static int64_t wall_ms(void *data)
{
    return env_wall_ms(data);
}

static int repair_directory(struct repair_run *r)
{
    const struct node_config *c = r->config;
    int rv = data_dir_open(r->env, c->data_dir, c->node_id, c->cluster_id, &r->data_dir, r->error);
    if (rv != 0)
        return rv;
    struct logger *logger = logger_create(STDERR_FILENO, c->node_id, c->log_level, wall_ms, r->env);
    rv = run_on_journal(r, logger);
    logger_destroy(logger);
    data_dir_close(r->data_dir);
    return rv;
}

int repair_command_run(struct env *env, const struct node_config *config, enum repair_command command,
                       char report[REPAIR_REPORT_SIZE], struct error *error)
{
    struct node_config complete = *config;
    struct repair_run r = {.env = env,
                           .config = &complete,
                           .command = command,
                           .doubts = &(struct doubt_list){0},
                           .report = report,
                           .error = error};
    int rv = config_complete(&complete, error);
    if (rv == 0 && node_must_join(env, &complete))
        rv = error_set(error, ERR_NOT_FOUND,
                       "the node has not joined its cluster yet, so it has nothing to repair");
    if (rv == 0)
        rv = config_identify(env, &complete, error);
    return rv != 0 ? rv : repair_directory(&r);
}
