/* The steps of a migration from RabbitMQ (docs/decisions/0060-migrations.md). */
#include "client/cli/apply/apply.h"
#include "client/cli/migrate/rabbitmq/content.h"
#include "client/cli/migrate/rabbitmq/effective.h"
#include "client/cli/migrate/rabbitmq/guard.h"
#include "client/cli/migrate/rabbitmq/mover.h"
#include "client/cli/migrate/report.h"
#include "client/cli/util/interrupt.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>

enum {
    /* RabbitMQ's statistics are five seconds old by default. The comparison waits for current ones. */
    STATISTICS_ATTEMPTS = 24,
    STATISTICS_PAUSE_MS = 500,
};

struct sides {
    struct migration *m;
    struct rabbit_survey source;
    struct cutover_journal journal;
    json_t *target_queues; /* With their figures, by queue_key. */
    json_t *outcomes;      /* See move_vhost. */
};

/* ---- the target ---- */

static int target_status(struct migration *m, int rc)
{
    return rc == 0 ? CLI_OK : cli_failed(m->command, &m->target.target, rc, m->target.error.message);
}

static int read_target(struct sides *s)
{
    json_t *vhosts, *vhost, *queues, *queue;
    int rc = target_call(&s->m->target, "listVhosts", json_object(), true, &vhosts);
    json_object_clear(s->target_queues);
    for (size_t i = 0; rc == 0 && (vhost = json_array_get(cli_member(vhosts, "items"), i)) != NULL; i++) {
        rc = target_call(&s->m->target, "listQueues",
                         json_pack("{sO sb}", "vhost", cli_member(vhost, "name"), "figures", true), true,
                         &queues);
        for (size_t j = 0; (queue = json_array_get(cli_member(queues, "items"), j)) != NULL; j++) {
            char key[QUEUE_KEY_SIZE];
            json_object_set(queue, "vhost", cli_member(vhost, "name"));
            json_object_set(s->target_queues, queue_key_of(queue, key), queue);
        }
        json_decref(queues);
    }
    json_decref(vhosts);
    return target_status(s->m, rc);
}

/* Asks again for figures that the list lacks, as it does during an election. Returns -1 if they stay unknown.
 */
static int64_t figure_of(struct sides *s, json_t *queue, const char *figure)
{
    for (int attempt = 0; queue != NULL && cli_member(queue, figure) == NULL && attempt < 3; attempt++) {
        json_t *again;
        target_call(
            &s->m->target, "getQueue",
            json_pack("{sO sO}", "vhost", cli_member(queue, "vhost"), "queue", cli_member(queue, "name")),
            false, &again);
        json_object_update(queue, again);
        json_decref(again);
    }
    return cli_member_integer(queue, figure);
}

/* A new stream would adopt the topic of its name, with that topic's records, and change its retention. */
static int reject_other_topics(struct sides *s)
{
    json_t *topics, *topic;
    int status = target_status(s->m, target_call(&s->m->target, "listTopics", json_object(), true, &topics));
    for (size_t i = 0; status == CLI_OK && (topic = json_array_get(cli_member(topics, "items"), i)) != NULL;
         i++) {
        char key[QUEUE_KEY_SIZE];
        const char *name = cli_member_text(topic, "name");
        const json_t *queue = json_object_get(s->source.queues_by_key, queue_key("/", name, key));
        if (queue != NULL && queue_has_type(queue, "stream") &&
            json_object_get(s->target_queues, key) == NULL)
            status =
                migrate_fail(s->m,
                             "the target holds other data: its topic %s has the name of a stream. Delete "
                             "the topic, or use another cluster; nothing was changed",
                             name);
    }
    json_decref(topics);
    return status;
}

/* Before a cutover has begun, no queue may hold a message, or moved messages would mix with others. */
static int reject_other_data(struct sides *s)
{
    const char *key, *begun = cutover_journal_source(&s->journal);
    json_t *queue;
    int status = reject_other_topics(s);
    if (status != CLI_OK || strcmp(begun, cli_member_text(s->source.overview, "cluster_name")) == 0)
        return status;
    if (begun[0] != 0)
        return migrate_fail(s->m,
                            "the target holds other data: the messages of the RabbitMQ cluster %s. If that "
                            "migration is over and the queues are empty, delete the topic " JOURNAL_TOPIC,
                            begun);
    json_object_foreach (s->target_queues, key, queue) {
        char title[QUEUE_KEY_SIZE];
        int64_t ready = figure_of(s, queue, "ready");
        if (ready < 0)
            return migrate_fail(
                s->m, "cannot tell whether the target's queue %s is empty; check `flotilla cluster status`",
                queue_title(queue, title));
        if (ready > 0 || cli_member_integer(queue, "in_flight") > 0 ||
            cli_member_integer(queue, "delayed") > 0 || cli_member_integer(queue, "moving") > 0)
            return migrate_fail(
                s->m,
                "the target holds other data: its queue %s has messages. Purge or delete it, or "
                "use an empty cluster; nothing was changed",
                queue_title(queue, title));
    }
    return CLI_OK;
}

/* Importing the password of the tool's own user would lock the tool out. */
static int keep_own_login(struct sides *s)
{
    json_t *self, *users = cli_member(s->source.definitions, "users");
    int rc = target_call(&s->m->target, "whoami", json_object(), false, &self);
    for (size_t i = 0; i < json_array_size(users); i++) {
        if (json_equal(cli_member(json_array_get(users, i), "name"), cli_member(self, "user"))) {
            migrate_note(s->m, MIGRATE_DIFFERS, "user", cli_member_text(self, "user"),
                         "it runs the migration, so it keeps the password that it has in the target");
            json_array_remove(users, i);
        }
    }
    json_decref(self);
    return target_status(s->m, rc);
}

enum definitions_use { APPLY, COMPARE, KEEP };

/* Adds the comparison of the definitions and of their effects. With KEEP, a difference is a risk. */
static int use_definitions(struct sides *s, enum definitions_use use)
{
    const bool is_dry_run = use != APPLY;
    json_t *plan = NULL;
    char *text = memory_checked(json_dumps(s->source.definitions, JSON_COMPACT));
    int status = apply_text(s->m->command, &s->m->target, "definitions", text, is_dry_run, &plan);
    free(text);
    if (status == CLI_OK) {
        int64_t changes = cli_member_integer(plan, "create") + cli_member_integer(plan, "change");
        int64_t total = changes + cli_member_integer(plan, "unchanged"), remaining = is_dry_run ? changes : 0;
        migrate_compare(
            s->m, &(struct migrate_comparison){"definition", "", total, total - remaining, remaining,
                                               remaining > 0 && use != KEEP ? "missing or different" : NULL});
        if (remaining > 0 && use == KEEP)
            migrate_risk(s->m, "cluster", "", "definitions",
                         "they have changed on one side since the cutover began; `flotilla migrate run` "
                         "copies RabbitMQ's");
        status = target_status(s->m, effective_compare(&s->source, &s->journal));
    }
    json_decref(plan);
    return status;
}

/* ---- the comparison ---- */

/* Returns the messages that the source still has to give, or -1. */
static int64_t remaining_in(const struct sides *s, const json_t *queue, const struct queue_progress *p)
{
    char key[QUEUE_KEY_SIZE], name[GUARD_NAME_SIZE];
    int64_t exact = cli_member_integer(json_object_get(s->outcomes, queue_key_of(queue, key)), "ready");
    int64_t listed = cli_member_integer(queue, "messages");
    if (queue_has_type(queue, "stream"))
        return exact == 0 ? p->skipped : listed < 0 ? -1 : max_i64(listed - p->moved, p->skipped);
    const json_t *rescue = json_object_get(
        s->source.queues_by_key, queue_key(cli_member_text(queue, "vhost"), guard_name(queue, name), key));
    return max_i64(exact, listed + max_i64(cli_member_integer(rescue, "messages"), 0));
}

static const char *difference_of(const json_t *queue, const json_t *outcome,
                                 const struct migrate_comparison *c)
{
    if (cli_member(outcome, "problem") != NULL)
        return cli_member_text(outcome, "problem");
    if (c->target < 0)
        return "missing or unavailable in the target";
    if (c->target < cli_member_integer(outcome, "moved"))
        return "the target has stored fewer messages than have moved";
    if (cli_member_integer(outcome, "consumers") > 0)
        return "consumers are connected to the source, and may return messages";
    if (c->remaining > 0 && cli_member_integer(queue, "messages_unacknowledged") > 0)
        return "the source has unacknowledged messages";
    return c->remaining == 0  ? NULL
           : c->remaining > 0 ? "messages are in the source"
                              : "the source reports no count";
}

static bool target_lacks(const struct sides *s, const json_t *queue)
{
    char key[QUEUE_KEY_SIZE];
    return json_object_get(s->target_queues, queue_key_of(queue, key)) == NULL;
}

/* Returns true for a queue that the target need not have, as long as it is empty. */
static bool is_left_out(const struct sides *s, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    return queue_is_transient(queue) ||
           migrate_accepts(s->m, "queue", queue_title(queue, title), "unsupported");
}

static void report_guard(struct sides *s, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE], name[GUARD_NAME_SIZE];
    migrate_note(s->m, MIGRATE_ACTION, "queue", queue_title(queue, title),
                 "the policy %s suspends its delivery limit in RabbitMQ until a cutover has moved all its "
                 "messages. Delete that policy if you give up the migration, or if you change the queue's "
                 "own policy, which it replaces",
                 guard_name(queue, name));
}

/* Compares the messages that a queue has had for the cutover with those that the target has stored in total.
 */
static void compare_queue(struct sides *s, const json_t *queue)
{
    char key[QUEUE_KEY_SIZE], title[QUEUE_KEY_SIZE];
    struct queue_progress p = cutover_journal_get(&s->journal, queue_key_of(queue, key));
    struct migrate_comparison c = {.kind = queue_has_type(queue, "stream") ? "stream" : "queue",
                                   .name = queue_title(queue, title),
                                   .target =
                                       figure_of(s, json_object_get(s->target_queues, key), "published"),
                                   .remaining = remaining_in(s, queue, &p)};
    if (target_lacks(s, queue) && is_left_out(s, queue))
        c.target = 0;
    c.source = c.remaining >= 0 ? p.moved + c.remaining : -1;
    c.difference = difference_of(queue, json_object_get(s->outcomes, key), &c);
    migrate_compare(s->m, &c);
    if (p.duplicates + p.unsure > 0)
        migrate_note(s->m, MIGRATE_DUPLICATES, c.kind, title,
                     "up to %" PRId64 " messages, because the tool or a node failed while they moved",
                     p.duplicates + p.unsure);
    if (p.reordered > 0)
        migrate_note(s->m, MIGRATE_DIFFERS, c.kind, title,
                     "its order has changed: up to %" PRId64
                     " messages are ahead of an earlier one, which the target did not confirm",
                     p.reordered);
    if (p.partial_reads > 0)
        migrate_note(s->m, MIGRATE_DIFFERS, c.kind, title,
                     "its order may have changed: a cutover was interrupted, and RabbitMQ puts the messages "
                     "that it held behind other redelivered ones");
    if (queue_has_type(queue, "stream") && p.next_offset != p.moved)
        migrate_note(s->m, MIGRATE_ACTION, c.kind, title,
                     "consumers must not use their stored offsets: the source's end is %" PRId64
                     ", and the target's %" PRId64,
                     p.next_offset, c.target);
    const char *expires = cli_member_text(json_object_get(s->outcomes, key), "renewal.expires");
    if (expires[0] != 0)
        migrate_note(s->m, MIGRATE_ACTION, c.kind, title,
                     "it expires with its messages unless a client uses it within %s", expires);
    if (strncmp(cli_member_text(queue, "policy"), OWN_PREFIX, strlen(OWN_PREFIX)) == 0)
        report_guard(s, queue);
}

/* Returns the number of channels that still publish to the source. */
static size_t compare(struct sides *s)
{
    const json_t *queue;
    for (size_t i = 0; (queue = json_array_get(s->source.queues, i)) != NULL; i++)
        if (queue_moves(queue))
            compare_queue(s, queue);
    return rabbit_survey_report_publishers(&s->source);
}

/* Returns true if the statistics show what the cutover has seen last, and no publisher. */
static bool statistics_agree(const struct sides *s)
{
    const json_t *queue;
    for (size_t i = 0; (queue = json_array_get(s->source.queues, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        int64_t ready = cli_member_integer(json_object_get(s->outcomes, queue_key_of(queue, key)), "ready");
        if (ready >= 0 && !queue_has_type(queue, "stream") && ready != cli_member_integer(queue, "messages"))
            return false;
    }
    return json_array_size(s->source.publishers) == 0;
}

/* ---- the steps ---- */

static bool lacks_queues(const struct sides *s)
{
    const json_t *queue;
    for (size_t i = 0; (queue = json_array_get(s->source.queues, i)) != NULL; i++)
        if (queue_moves(queue) && target_lacks(s, queue) && !is_left_out(s, queue))
            return true;
    return false;
}

static int run_definitions(struct sides *s)
{
    int status = reject_other_data(s);
    if (status != CLI_OK)
        return status;
    rabbit_survey_report(&s->source);
    status = use_definitions(s, APPLY);
    if (status == CLI_OK)
        migrate_conclude(s->m,
                         "The definitions are in place. `flotilla migrate cutover` moves the messages.");
    return status;
}

static int show_status(struct sides *s)
{
    rabbit_survey_report_risks(&s->source);
    rabbit_survey_report_protocols(&s->source);
    int status = use_definitions(s, COMPARE);
    compare(s);
    migrate_conclude(s->m, cutover_journal_source(&s->journal)[0] != 0 ? "The cutover has begun, or is over."
                                                                       : "The cutover has not begun.");
    return status;
}

/* Inspects or moves the messages. A failure in one virtual host does not stop that in the others. */
static int visit_vhosts(struct sides *s, const struct rabbit_address *address, bool moves)
{
    json_t *visited = json_object();
    const json_t *queue;
    int status = CLI_OK;
    for (size_t i = 0;
         (status == CLI_OK || status == CLI_FAILED) && (queue = json_array_get(s->source.queues, i)) != NULL;
         i++) {
        const char *vhost = cli_member_text(queue, "vhost");
        if (!queue_moves(queue) || json_object_get(visited, vhost) != NULL)
            continue;
        json_object_set_new(visited, vhost, json_true());
        int result = moves ? move_vhost(&s->source, address, &s->journal, vhost, s->outcomes)
                           : content_inspect_vhost(&s->source, address, &s->journal, vhost);
        status = result != CLI_OK ? result : status;
    }
    json_decref(visited);
    return status;
}

static int compare_after_cutover(struct sides *s)
{
    int status = rabbit_survey_refresh(&s->source);
    for (int i = 0;
         status == CLI_OK && i < STATISTICS_ATTEMPTS && !statistics_agree(s) && interrupt_count() == 0; i++) {
        migrate_progress(s->m, "waiting for RabbitMQ's statistics");
        cli_sleep_ms(STATISTICS_PAUSE_MS);
        status = target_status(s->m, renew_targets(s->m, s->outcomes, false));
        if (status == CLI_OK)
            status = rabbit_survey_refresh(&s->source);
    }
    int renewed = target_status(s->m, renew_targets(s->m, s->outcomes, true));
    status = status != CLI_OK ? status : renewed;
    if (status == CLI_OK)
        status = read_target(s);
    if (status == CLI_OK && (compare(s) > 0 || migrate_differences(s->m) > 0))
        status = CLI_FAILED;
    return status;
}

/* Applies the definitions, and looks for risks in the effective settings and then in the messages. */
static int prepare_cutover(struct sides *s, const struct rabbit_address *address, bool has_begun)
{
    /* Applications may be using the target after an earlier cutover, so its definitions are kept if possible.
     */
    int status = use_definitions(s, !has_begun || lacks_queues(s) ? APPLY : KEEP);
    if (status == CLI_OK)
        status = migrate_gate(s->m);
    if (status == CLI_OK)
        status = target_status(s->m, cutover_journal_create(&s->journal));
    if (status != CLI_OK)
        return status;
    interrupt_catch("the current batch", INTERRUPT_RESTARTS_IO);
    if (rabbit_is_version_4(&s->source))
        status = visit_vhosts(s, address, false);
    rabbit_survey_report_protocols(&s->source);
    const json_t *queue;
    if (status != CLI_OK || migrate_open_risks(s->m) > 0)
        for (size_t i = 0; (queue = json_array_get(s->source.queues, i)) != NULL; i++)
            if (guard_is_left(&s->source, queue))
                report_guard(s, queue);
    return status == CLI_OK ? migrate_gate(s->m) : status;
}

static int cut_over(struct sides *s)
{
    struct rabbit_address address;
    bool has_begun = cutover_journal_source(&s->journal)[0] != 0;
    int status = reject_other_data(s);
    if (status == CLI_OK)
        status = rabbit_survey_address(&s->source, &address);
    if (status != CLI_OK)
        return status;
    rabbit_survey_report(&s->source);
    if (!s->m->target.target.json) /* The one object has them from the comparison. */
        rabbit_survey_report_publishers(&s->source);
    status = migrate_gate(s->m);
    if (status == CLI_OK)
        status =
            migrate_confirm(s->m, "This removes all messages from the queues at %s, and stores them in %s.",
                            s->m->source.url, cli_bootstrap(&s->m->target.target));
    if (status == CLI_OK)
        status = prepare_cutover(s, &address, has_begun);
    if (status == CLI_OK && !has_begun)
        status = target_status(
            s->m, cutover_journal_begin(&s->journal, cli_member_text(s->source.overview, "cluster_name")));
    if (status != CLI_OK)
        return status;
    status = visit_vhosts(s, &address, true);
    int compared = status == CLI_UNREACHABLE ? status : compare_after_cutover(s);
    status = status != CLI_OK ? status : compared;
    migrate_conclude(
        s->m, status == CLI_OK
                  ? "All messages have moved. Start the applications with Flotilla's address."
                  : "The cutover is not complete, and nothing is lost. Remove the causes, and repeat it.");
    return status;
}

static int with_sides(struct migration *m, int (*step)(struct sides *s))
{
    struct sides s = {m, .target_queues = json_object(), .outcomes = json_object()};
    int status = rabbit_survey_open(&s.source, m);
    if (status == CLI_OK)
        status = target_status(m, cutover_journal_open(&s.journal, &m->target));
    if (status == CLI_OK)
        status = read_target(&s);
    if (status == CLI_OK)
        status = keep_own_login(&s);
    if (status == CLI_OK)
        status = step(&s);
    rabbit_survey_close(&s.source);
    cutover_journal_close(&s.journal);
    json_decref(s.target_queues);
    json_decref(s.outcomes);
    return status;
}

static int check(struct migration *m)
{
    struct rabbit_survey source;
    int status = rabbit_survey_open(&source, m);
    if (status == CLI_OK) {
        rabbit_survey_report(&source);
        rabbit_survey_report_publishers(&source);
        rabbit_survey_report_protocols(&source);
        migrate_conclude(m, "Nothing was changed. `flotilla migrate run` copies the definitions.");
    }
    rabbit_survey_close(&source);
    return status;
}

static int run(struct migration *m)
{
    return with_sides(m, run_definitions);
}

static int status_of(struct migration *m)
{
    return with_sides(m, show_status);
}

static int cutover(struct migration *m)
{
    return with_sides(m, cut_over);
}

const struct migrate_source migrate_from_rabbitmq = {"RabbitMQ", "http",    "https", check,
                                                     run,        status_of, cutover};
