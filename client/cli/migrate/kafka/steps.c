/* The steps `check`, `run`, `status` and `cutover` for Kafka (source.h, decision 60). */
#include "client/cli/migrate/kafka/state.h"

#include "client/cli/util/interrupt.h"
#include "proto/kafka/config_resources.h"
#include "proto/util/units.h"
#include <string.h>
#include <sys/param.h>

enum {
    ROUND_MS = 1000,      /* The pause between two readings of the topics and the groups' offsets. */
    THOROUGH_ROUNDS = 10, /* Every so many rounds also read the settings, ACLs and schemas. */
    POLL_MS = 100,
    QUIET_MS = 2000, /* The least time for which the source must not change before the cutover. */
    LAGGING_SHOWN = 3,
};

static int finish(struct kafka_migration *k, bool ok)
{
    int status = ok ? CLI_OK : migrate_fail(k->m, "%s", k->error.text);
    kafka_close(k);
    return status;
}

/* ---- check ---- */

/* Returns what replaces the settings of this type, or NULL if they are copied. The compiler demands a case
 * for each type. */
static const char *substitute_for(enum config_resource type)
{
    switch (type) {
    case CONFIG_RESOURCE_TOPIC:
        return NULL;
    case CONFIG_RESOURCE_BROKER:
        return "only their defaults for topics are compared";
    case CONFIG_RESOURCE_BROKER_LOGGER:
        return "each node has one log-level";
    case CONFIG_RESOURCE_CLIENT_METRICS:
        return "Flotilla does not collect the metrics of clients";
    case CONFIG_RESOURCE_GROUP:
        return "set those of share groups on Flotilla with the same tool, before the groups start";
    }
    return NULL;
}

static void report_settings(struct kafka_migration *k, enum config_resource type, const char *entity)
{
    if (substitute_for(type) != NULL)
        kafka_note(k, MIGRATE_UNSUPPORTED, "cluster", "",
                   "the settings that `kafka-configs --describe --entity-type %s` shows are not copied; %s",
                   entity, substitute_for(type));
}

static void report_brokers(struct kafka_migration *k)
{
    kafka_note(k, MIGRATE_DIFFERS, "cluster", "",
               "topics get Flotilla's default number of replicas, and new ones its number of partitions");
    kafka_note(k, MIGRATE_DIFFERS, "cluster", "",
               "aborted records and transaction markers become gaps, also for read_uncommitted");
    kafka_note(k, MIGRATE_UNSUPPORTED, "cluster", "",
               "quotas, SCRAM credentials, delegation tokens and the state of producers are not copied");
#define X(name, number, entity) report_settings(k, CONFIG_RESOURCE_##name, entity);
    CONFIG_RESOURCES(X)
#undef X
}

static bool count_all(struct kafka_migration *k)
{
    if (!settings_read(k, true))
        return false;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        const char *codec = json_string_value(json_object_get(t->settings, "compression.type"));
        if (t->count == 0)
            continue;
        migrate_count(k->m, "topic", 1);
        migrate_count(k->m, "partition", t->count);
        migrate_count(k->m, "offset", topic_sums(t).end - topic_sums(t).start);
        if (codec != NULL && strcmp(codec, "producer") == 0 && topic_sums(t).end > topic_sums(t).start)
            kafka_note(
                k, MIGRATE_DIFFERS, "topic", t->name,
                "copied records are stored uncompressed, unless you first set its compression.type on Kafka");
    }
    report_brokers(k);
    return settings_compare_defaults(k) && groups_pass(k, PASS_COUNT, true) && acls_pass(k, PASS_COUNT) &&
           schemas_pass(k, PASS_COUNT);
}

static int check(struct migration *m)
{
    struct kafka_migration k;
    bool ok = kafka_open(&k, m) && count_all(&k);
    if (ok)
        migrate_conclude(
            m, "Nothing was changed. `flotilla migrate run` copies Kafka cluster %s while it stays in use.",
            k.cluster_id);
    return finish(&k, ok);
}

/* ---- status ---- */

static bool read_both(struct kafka_migration *k)
{
    /* In this order, the target never seems to be ahead. */
    return topics_read_target(k) && topics_read_source(k);
}

static bool is_cut_over(const struct kafka_migration *k)
{
    return kafka_count_topics(k, TOPIC_COMPLETE) > 0 && kafka_count_topics(k, TOPIC_COPYING) == 0;
}

static bool compare_all(struct kafka_migration *k)
{
    return settings_read(k, false) && settings_compare_defaults(k) && topics_compare(k) &&
           groups_pass(k, PASS_COMPARE, true) && acls_pass(k, PASS_COMPARE) && schemas_pass(k, PASS_COMPARE);
}

static int status(struct migration *m)
{
    struct kafka_migration k;
    bool ok = kafka_open(&k, m) && read_both(&k) && settings_read(&k, false) && records_check(&k) &&
              compare_all(&k);
    if (ok)
        migrate_conclude(m, "%s The figures of topics and groups are sums of offsets.",
                         is_cut_over(&k) ? "The cutover is complete."
                         : kafka_count_topics(&k, TOPIC_COPYING) == 0
                             ? "The migration has not begun."
                             : "The cutover is pending, so Flotilla rejects producers.");
    return finish(&k, ok);
}

/* ---- following the source ---- */

/* Copies everything but the records, and hands those to the copier. Schemas precede the records that need
 * them. */
static bool copy_round(struct kafka_migration *k, bool is_thorough)
{
    return topics_check_target(k) && settings_read(k, is_thorough) &&
           (!is_thorough || (schemas_pass(k, PASS_COPY) && acls_pass(k, PASS_COPY))) && topics_copy(k) &&
           groups_pass(k, PASS_COPY, is_thorough) && topics_trim(k);
}

static bool start_copier(struct kafka_migration *k)
{
    interrupt_catch("the batches in flight", INTERRUPT_RESTARTS_IO);
    return (k->copier = copier_create(k->m, &k->error)) != NULL;
}

/* Returns -1 if the lag is unknown. */
static int64_t lag_of(const struct moving_topic *t)
{
    const struct offset_range sums = topic_sums(t);
    if (t->count == 0 || t->phase == TOPIC_COMPLETE || t->difference[0] != 0)
        return 0;
    return t->target_ends < 0 ? -1
                              : MAX(sums.end - MAX(t->target_ends, sums.start), sums.end > t->target_ends);
}

/* Shows the lag, with the topics that have the most. Returns their number. */
static size_t show_lag(struct kafka_migration *k)
{
    const struct moving_topic *worst[LAGGING_SHOWN + 1] = {0};
    char names[1024] = "", count[32];
    size_t lagging = 0, topics = 0, stopped = 0;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        topics += t->phase == TOPIC_COPYING;
        if (t->difference[0] != 0 && stopped++ == 0)
            snprintf(names, sizeof(names), "; STOPPED: %s", t->name);
        if (lag_of(t) == 0)
            continue;
        size_t at = MIN(lagging, LAGGING_SHOWN);
        for (; at > 0 && lag_of(worst[at - 1]) < lag_of(t); at--)
            worst[at] = worst[at - 1];
        worst[at] = t;
        lagging++;
    }
    for (size_t i = 0; i < MIN(lagging, LAGGING_SHOWN); i++)
        snprintf(names + strlen(names), sizeof(names) - strlen(names), "%s %s %s",
                 i > 0 ? "," : "; lag:", worst[i]->name,
                 lag_of(worst[i]) < 0 ? "unknown"
                                      : cli_count(count, sizeof(count), (uint64_t)lag_of(worst[i])));
    migrate_progress(k->m, "copied %s MiB; %zu of %zu topics are up to date%s",
                     cli_count(count, sizeof(count), copier_bytes(k->copier) >> 20),
                     topics - MIN(lagging + stopped, topics), topics, names);
    return lagging;
}

/* Returns false if the migration must end. Any other failure is shown, and the next round tries again. */
static bool survives(struct kafka_migration *k, bool ok)
{
    struct kafka_error e;
    if (!copier_check(k->copier, &e) && (ok || e.is_permanent)) {
        k->error = e;
        ok = false;
    }
    if (!ok && !k->error.is_permanent)
        migrate_progress(k->m, "retrying: %s", k->error.text);
    return ok || !k->error.is_permanent;
}

/* Prints an error once for each topic that is no longer followed. Returns false if there is one. */
static bool report_stopped(struct kafka_migration *k)
{
    bool ok = true;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        const size_t noted = json_object_size(k->noted);
        if (t->difference[0] == 0)
            continue;
        kafka_note(k, MIGRATE_ACTION, "topic", t->name, "%s", t->difference);
        if (json_object_size(k->noted) > noted)
            migrate_fail(k->m, "stopped copying topic %s and its groups' offsets: %s", t->name,
                         t->difference);
        ok = kafka_give_up(&k->error, "the copy of topic %s is wrong: %s", t->name, t->difference);
    }
    return ok;
}

static bool follow(struct kafka_migration *k)
{
    size_t noted = json_object_size(k->noted) + migrate_risk_count(k->m);
    for (unsigned round = 1;; round++) {
        for (int waited_ms = 0; waited_ms < ROUND_MS && interrupt_count() == 0; waited_ms += POLL_MS)
            cli_sleep_ms(POLL_MS);
        if (interrupt_count() > 0)
            break;
        bool ok = read_both(k);
        /* A cutover opens the topics one by one, and the copying must not outlast it. */
        if (ok && is_cut_over(k))
            return true;
        ok = ok && copy_round(k, round % THOROUGH_ROUNDS == 0 && kafka_count_topics(k, TOPIC_COMPLETE) == 0);
        if (interrupt_count() > 0)
            break;
        if (!survives(k, ok))
            return false;
        report_stopped(k);
        if (ok)
            show_lag(k);
        const size_t earlier = noted;
        noted = json_object_size(k->noted) + migrate_risk_count(k->m);
        if (noted > earlier)
            migrate_flush(k->m);
    }
    return report_stopped(k);
}

static int run(struct migration *m)
{
    struct kafka_migration k;
    bool ok = kafka_open(&k, m) && topics_read_target(&k);
    if (ok && !is_cut_over(&k)) {
        ok = topics_check_target(&k) && count_all(&k) && start_copier(&k) && copy_round(&k, true);
        if (ok)
            migrate_conclude(m, "Following Kafka. Stop its producers and consumers, and then run `flotilla "
                                "migrate cutover`.");
        migrate_flush(m);
        ok = ok && follow(&k);
    }
    if (ok)
        migrate_conclude(m, is_cut_over(&k) ? "The cutover is complete, so nothing is left to copy."
                                            : "Stopped. The same command continues the migration.");
    return finish(&k, ok);
}

/* ---- the cutover ---- */

/* Waits until the target has reached the end offsets that were last read from the source. */
static bool catch_up(struct kafka_migration *k)
{
    int64_t previous = -1;
    for (uint64_t progress_ns = cli_now_ns();; cli_sleep_ms(POLL_MS)) {
        const bool ok = topics_read_target(k) && topics_copy(k);
        const struct moving_topic *behind = NULL;
        int64_t ends = 0;
        if (!survives(k, ok))
            return false;
        if (ok && show_lag(k) == 0)
            return true;
        if (interrupt_count() > 0)
            return kafka_give_up(&k->error, "the cutover was interrupted");
        for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
            behind = lag_of(t) != 0 ? t : behind;
            ends += lag_of(t) != 0 ? t->target_ends : topic_sums(t).end;
        }
        if (ends > previous)
            progress_ns = cli_now_ns();
        previous = MAX(previous, ends);
        if (cli_now_ns() - progress_ns > 3 * (uint64_t)k->source.timeout_ms * NS_PER_MS)
            return ok && kafka_give_up(&k->error,
                                       "topic %s does not reach its end; a transaction may be open on Kafka, "
                                       "which `kafka-transactions list` shows",
                                       behind->name);
    }
}

/* Returns the sum of the source's end offsets for each topic, as a new object. */
static json_t *end_offsets(const struct kafka_migration *k)
{
    json_t *ends = json_object();
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next)
        json_object_set_new(ends, t->name, json_integer(topic_sums(t).end));
    return ends;
}

static bool check_quiet(struct kafka_migration *k, const json_t *ends)
{
    bool ok = topics_read_source(k);
    for (const struct moving_topic *t = ok ? k->topics : NULL; t != NULL; t = t->next)
        if (topic_sums(t).end != json_integer_value(json_object_get(ends, t->name))) {
            kafka_note(k, MIGRATE_ACTION, "topic", t->name, "stop its producers on Kafka");
            ok = kafka_give_up(
                &k->error, "topic %s still receives records on Kafka, which the cutover would leave behind",
                t->name);
        }
    return ok;
}

static bool pass_gate(struct kafka_migration *k)
{
    return migrate_gate(k->m) == CLI_OK || kafka_give_up(&k->error, "Flotilla still rejects producers");
}

/* The source is checked before the comparison, which may take long, and again after it. */
static bool move_rest(struct kafka_migration *k)
{
    const uint64_t quiet_ns = cli_now_ns() + QUIET_MS * NS_PER_MS;
    json_t *ends = end_offsets(k);
    bool ok = groups_check_stopped(k) && start_copier(k) && copy_round(k, true) && catch_up(k);
    while (ok && cli_now_ns() < quiet_ns)
        cli_sleep_ms(POLL_MS);
    copier_destroy(k->copier);
    k->copier = NULL;
    ok = ok && check_quiet(k, ends) && settings_compare_defaults(k) && pass_gate(k) && records_compare(k) &&
         check_quiet(k, ends) && groups_check_stopped(k) && topics_trim(k) &&
         groups_pass(k, PASS_PRUNE, true) && groups_pass(k, PASS_COPY, true) && compare_all(k);
    json_decref(ends);
    return ok && pass_gate(k) &&
           (migrate_differences(k->m) == 0 ||
            kafka_give_up(&k->error, "the two sides differ, so Flotilla still rejects producers"));
}

static int cutover(struct migration *m)
{
    struct kafka_migration k;
    if (!kafka_open(&k, m) || !topics_read_target(&k) || !topics_check_target(&k))
        return finish(&k, false);
    const bool was_cut_over = is_cut_over(&k);
    int confirmation = was_cut_over ? CLI_OK
                                    : migrate_confirm(m,
                                                      "The cutover ends the copying for good. The producers "
                                                      "and consumers of Kafka cluster %s must have stopped.",
                                                      k.cluster_id);
    if (confirmation != CLI_OK) {
        kafka_close(&k);
        return confirmation;
    }
    bool ok = read_both(&k) && (was_cut_over ? compare_all(&k) : move_rest(&k) && schemas_cut_over(&k)) &&
              topics_cut_over(&k);
    if (ok && migrate_differences(m) == 0 && k.uncompared > 0)
        migrate_conclude(
            m,
            "The compared records match, but --compare-last has omitted %lld offsets, which may differ. "
            "Flotilla accepts producers. Start the applications with its bootstrap address.",
            (long long)k.uncompared);
    else if (ok && migrate_differences(m) == 0 && was_cut_over)
        migrate_conclude(m, "The cutover was already complete. The offsets match; no records were compared.");
    else if (ok && migrate_differences(m) == 0)
        migrate_conclude(m, "Both sides match, and Flotilla accepts producers. Start the applications with "
                            "its bootstrap address.");
    return finish(&k, ok);
}

const struct migrate_source migrate_from_kafka = {"Kafka", "kafka", "kafkas", check, run, status, cutover};
