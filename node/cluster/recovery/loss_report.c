/* Reports the loss that a repair command has flagged on this core's metadata replica. The flag stays until
 * the metadata has the loss, or the other nodes prove to have all records. Until then, the core starts no
 * replica, accepts no write and issues no producer id. */
#include "node/cluster/internal.h"
#include "node/cluster/recovery/loss.h"
#include "proto/util/minmax.h"

enum { REPORT_TIMEOUT_MS = 10000, RETRY_MS = 200 };
enum { CHECKS = 5 }; /* The announcements of other leaders can arrive after that of the controller. */

Flotilla__Loss loss_describe(const struct cluster *c, int64_t known_ms, int64_t end_offset)
{
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    loss.time_ms = max_i64(cluster_time_ms(c), known_ms);
    loss.end_offset = end_offset;
    loss_check_clock(c->metadata_log.metadata, &loss, c->logger);
    return loss;
}

static void on_reported(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    (void)uncertain; /* A repetition only skips once more. */
    c->loss_report.retry_ms = env_now_ms(c->env) + RETRY_MS;
    if (status == 0 && response->error == 0)
        c->loss_report.version = response->version;
    cluster_wake(c);
}

static void send_report(struct cluster *c)
{
    Flotilla__Loss loss = loss_describe(c, 0, 0);
    const Flotilla__ControllerRequest request =
        request_for_command(METADATA_COMMAND(RECORD_LOSS, .record_loss = &loss));
    c->loss_report.retry_ms = UINT64_MAX;
    request_send(c, &request, REPORT_TIMEOUT_MS, on_reported, c);
}

/* Returns true if the Raft group needs no entry from this node. */
static bool runs_without_self(const struct cluster *c, uint64_t raft_group_id, const uint32_t *voters,
                              unsigned count)
{
    unsigned others = 0;
    for (unsigned i = 0; i < count; i++)
        others +=
            voters[i] != c->self.id && consensus_in_sync(c->options.consensus, raft_group_id, voters[i]);
    return others > count / 2;
}

struct loss_check {
    const struct cluster *cluster;
    bool is_possible;
};

static void check_topic(void *data, const struct topic_meta *topic)
{
    struct loss_check *check = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        const struct node_set voters = partition_voters(p);
        check->is_possible |= partition_has_replica(p, check->cluster->self.id) &&
                              !runs_without_self(check->cluster, p->raft_group_id, voters.ids, voters.count);
    }
}

/* Flagged nodes cannot vouch for each other, because their partitions have not started. */
static bool is_loss_possible(const struct cluster *c)
{
    const struct raft_group *g = c->metadata_log.group;
    if (g == NULL)
        return true;
    unsigned count;
    const uint32_t *voters = raft_group_voters(g, &count);
    struct loss_check check = {c, raft_group_has_voter(g, c->self.id) &&
                                      !runs_without_self(c, METADATA_GROUP_ID, voters, count)};
    metadata_each_stored_topic(c->metadata_log.metadata, check_topic, &check);
    return check.is_possible;
}

static void clear_flag(struct cluster *c)
{
    journal_put_must_skip(c->options.journal, METADATA_GROUP_ID, false);
    c->loss_report.is_due = false;
}

static void check_or_report(struct cluster *c)
{
    struct loss_report *r = &c->loss_report;
    if (r->checks_left == 0 || cluster_controller(c) == c->self.id) {
        r->checks_left = 0;
        send_report(c);
    } else if (is_loss_possible(c)) {
        r->checks_left--;
        r->retry_ms = env_now_ms(c->env) + RETRY_MS;
    } else {
        clear_flag(c);
    }
}

void loss_report_start(struct cluster *c)
{
    struct journal_group state;
    journal_get(c->options.journal, METADATA_GROUP_ID, &state);
    c->loss_report.is_due = state.must_skip;
    c->loss_report.checks_left = state.mark == JOURNAL_MARK_RECOVER ? 0 : CHECKS;
}

void loss_report_step(struct cluster *c)
{
    struct loss_report *r = &c->loss_report;
    if (!r->is_due)
        return;
    if (r->version == 0) {
        if (cluster_metadata_current(c) && cluster_clock_trusted(c) && env_now_ms(c->env) >= r->retry_ms)
            check_or_report(c);
    } else if (metadata_version(c->metadata_log.metadata) >= r->version) {
        clear_flag(c);
    }
}
