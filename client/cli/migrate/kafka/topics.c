/* Reads, creates, compares and cuts over topics; see state.h. */
#include "client/cli/migrate/kafka/state.h"

#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <sodium/utils.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

/* ---- the source ---- */

static bool is_kafkas_own(const char *name)
{
    return strcmp(name, "__consumer_offsets") == 0 || strcmp(name, "__transaction_state") == 0 ||
           strcmp(name, "__share_group_state") == 0 || strcmp(name, "__remote_log_metadata") == 0;
}

static void resize(struct moving_topic *t, uint32_t count)
{
    t->ranges = memory_realloc(t->ranges, (count + 1) * sizeof(*t->ranges));
    memset(t->ranges, 0, count * sizeof(*t->ranges));
    t->count = count;
}

static bool read_names(struct kafka_migration *k)
{
    const struct rd_kafka_metadata *metadata;
    rd_kafka_resp_err_t code = rd_kafka_metadata(k->source.handle, 1, NULL, &metadata, k->source.timeout_ms);
    if (code != 0)
        return kafka_request_failed(&k->source, "list the topics", code, &k->error);
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next)
        t->count = 0;
    for (int i = 0; i < metadata->topic_cnt; i++) {
        const struct rd_kafka_metadata_topic *topic = &metadata->topics[i];
        if (is_kafkas_own(topic->topic))
            continue;
        if (topic_name_is_taken(topic->topic))
            migrate_risk(k->m, "topic", topic->topic, "unsupported",
                         "it is not copied, because Flotilla reserves its name");
        else if (topic->partition_cnt > 0)
            resize(kafka_add_topic(k, topic->topic), (uint32_t)topic->partition_cnt);
        else
            code = topic->err;
    }
    rd_kafka_metadata_destroy(metadata);
    return code == 0 || kafka_request_failed(&k->source, "describe all topics", code, &k->error);
}

/* `which` is RD_KAFKA_OFFSET_BEGINNING or RD_KAFKA_OFFSET_END, which are also the protocol's timestamps. */
static bool read_offsets(struct kafka_migration *k, int64_t which)
{
    rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(64);
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next)
        for (uint32_t i = 0; i < t->count; i++)
            rd_kafka_topic_partition_list_add(list, t->name, (int32_t)i)->offset = which;
    rd_kafka_resp_err_t code =
        list->cnt > 0 ? rd_kafka_offsets_for_times(k->source.handle, list, k->source.timeout_ms) : 0;
    char action[320] = "read the offsets of the topics";
    for (int i = 0; i < list->cnt && code == 0; i++) {
        const rd_kafka_topic_partition_t *p = &list->elems[i];
        struct offset_range *range = &kafka_find_topic(k, p->topic)->ranges[p->partition];
        *(which == RD_KAFKA_OFFSET_END ? &range->end : &range->start) = p->offset;
        code = p->err == 0 && p->offset < 0 ? RD_KAFKA_RESP_ERR_LEADER_NOT_AVAILABLE : p->err;
        if (code != 0)
            snprintf(action, sizeof(action), "read the offsets of %s/%d", p->topic, (int)p->partition);
    }
    rd_kafka_topic_partition_list_destroy(list);
    return code == 0 || kafka_request_failed(&k->source, action, code, &k->error);
}

bool topics_read_source(struct kafka_migration *k)
{
    return read_names(k) && read_offsets(k, RD_KAFKA_OFFSET_BEGINNING) &&
           read_offsets(k, RD_KAFKA_OFFSET_END);
}

/* ---- the target ---- */

/* The user has deleted the copy, or has opened it. */
static void clear_difference(struct moving_topic *t)
{
    if (t->difference[0] == 0)
        return;
    t->difference[0] = 0;
    t->trimmed_starts = 0;
    json_decref(t->applied_settings);
    t->applied_settings = NULL;
}

static void read_summary(struct kafka_migration *k, const json_t *summary)
{
    struct moving_topic *t = kafka_add_topic(k, cli_member_text(summary, "name"));
    const char *id = cli_member_text(summary, "id");
    t->phase = strcmp(cli_member_text(summary, "migration.source"), k->cluster_id) != 0 ? TOPIC_FOREIGN
               : strcmp(cli_member_text(summary, "migration.state"), "copying") == 0    ? TOPIC_COPYING
                                                                                        : TOPIC_COMPLETE;
    uint8_t decoded[sizeof(t->id)] = {0};
    (void)!sodium_hex2bin(decoded, sizeof(decoded), id, strlen(id), NULL, NULL, NULL);
    if (memcmp(decoded, t->id, sizeof(t->id)) != 0) /* Another tool may have created it again already. */
        clear_difference(t);
    memcpy(t->id, decoded, sizeof(t->id));
    t->target_count = (uint32_t)cli_member_integer(summary, "partitions");
    t->target_ends = cli_member_integer(summary, "end_offsets");
    t->cutover_ends = cli_member_integer(summary, "migration.end_offsets");
}

bool topics_read_target(struct kafka_migration *k)
{
    json_t *list, *summary;
    if (kafka_call_all(k, "listTopics", json_pack("{sb sb}", "hide_internal", true, "figures", true),
                       &list) != 0)
        return false;
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        t->phase = TOPIC_ABSENT;
        t->target_count = 0;
        t->target_ends = 0;
    }
    for (size_t i = 0; (summary = json_array_get(cli_member(list, "items"), i)) != NULL; i++)
        read_summary(k, summary);
    json_decref(list);
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next)
        if (t->phase != TOPIC_COPYING)
            clear_difference(t);
    return true;
}

bool topics_check_target(struct kafka_migration *k)
{
    /* Once the migration has begun, users may try the cluster with topics of their own. */
    const bool has_begun = kafka_count_topics(k, TOPIC_COPYING) + kafka_count_topics(k, TOPIC_COMPLETE) > 0;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        if (t->phase != TOPIC_FOREIGN)
            continue;
        if (t->count > 0 || (!has_begun && t->target_ends > 0))
            return kafka_give_up(&k->error,
                                 "the target holds other data: its topic %s did not come from Kafka cluster "
                                 "%s; delete that topic, or use a new cluster",
                                 t->name, k->cluster_id);
        if (!has_begun && t->target_ends < 0)
            return kafka_fail(&k->error,
                              "cannot tell whether the target's topic %s is empty, because it lacks a leader",
                              t->name);
    }
    return true;
}

static bool create(struct kafka_migration *k, struct moving_topic *t)
{
    json_t *settings = json_copy(t->settings);
    json_object_set_new(settings, MIGRATION_SETTING, json_string("true"));
    json_object_set_new(settings, MIGRATION_SOURCE, cli_json_text(k->cluster_id));
    int rc = kafka_call(
        k, "createTopic",
        json_pack("{ss sI so}", "name", t->name, "partitions", (json_int_t)t->count, "settings", settings),
        NULL);
    if (rc != 0 && rc != ERR_TOPIC_EXISTS) { /* Another tool may have been faster. */
        kafka_fail(&k->error, "cannot create topic %s: %s", t->name, k->m->target.error.message);
        k->error.is_permanent = error_class_of(rc) == ERROR_BAD_ARGUMENT;
        return false;
    }
    if (rc == 0)
        t->applied_settings = json_incref(t->settings);
    return true;
}

static bool alter(struct kafka_migration *k, struct moving_topic *t)
{
    if (t->count > t->target_count) {
        if (kafka_call(k, "alterTopic",
                       json_pack("{ss sI}", "topic", t->name, "partitions", (json_int_t)t->count), NULL) != 0)
            return false;
        t->target_count = t->count;
    }
    if (json_equal(t->settings, t->applied_settings))
        return true;
    if (kafka_call(k, "alterTopic", json_pack("{ss sO}", "topic", t->name, "settings", t->settings), NULL) !=
        0)
        return false;
    json_decref(t->applied_settings);
    t->applied_settings = json_incref(t->settings);
    return true;
}

static void follow(struct kafka_migration *k, struct moving_topic *t)
{
    const int codec =
        batch_codec_parse(json_string_value(json_object_get(t->settings, "compression.type")) != NULL
                              ? json_string_value(json_object_get(t->settings, "compression.type"))
                              : "");
    const char *limit = json_string_value(json_object_get(t->settings, "max.message.bytes"));
    for (uint32_t i = 0; i < MIN(t->count, t->partition_count); i++) {
        struct moving_partition *p = &t->partitions[i];
        if (!p->is_due)
            continue;
        if (p->stream == NULL)
            p->stream = copier_add_stream(k->copier);
        p->is_due = false;
        p->followed_end = t->ranges[i].end;
        copier_start(p->stream, &(struct copier_job){
                                    .partition = {t->name, i},
                                    .source_start = t->ranges[i].start,
                                    .target_end = p->copy.end,
                                    .source_end = p->followed_end,
                                    .broker = p->broker,
                                    .codec = codec < 0 ? BATCH_NONE : (enum batch_codec)codec,
                                    .batch_bytes_max = limit != NULL ? strtoull(limit, NULL, 10) : SIZE_MAX});
    }
}

bool topics_copy(struct kafka_migration *k)
{
    size_t created = 0;
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        if (t->count == 0 || t->phase != TOPIC_ABSENT || t->applied_settings != NULL)
            continue;
        migrate_progress(k->m, "creating topic %s", t->name);
        if (!create(k, t))
            return false;
        created++;
    }
    if ((created > 0 && !topics_read_target(k)) || !records_check(k))
        return false;
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        if (t->count == 0 || !topic_is_followed(t))
            continue;
        if (!alter(k, t))
            return false;
        follow(k, t);
    }
    return true;
}

static json_t *target_ranges(struct kafka_migration *k, const struct moving_topic *t)
{
    json_t *list, *row;
    if (kafka_call_all(k, "listOffsets", json_pack("{ss}", "topic", t->name), &list) != 0)
        return NULL;
    json_t *rows = json_incref(cli_member(list, "items"));
    json_decref(list);
    for (size_t i = 0; (row = json_array_get(rows, i)) != NULL; i++)
        if (cli_member(row, "error") != NULL) {
            kafka_fail(&k->error, "%s/%zu has no leader on the target", t->name, i);
            json_decref(rows);
            return NULL;
        }
    return rows;
}

static bool trim(struct kafka_migration *k, struct moving_topic *t)
{
    json_t *rows = target_ranges(k, t), *row;
    bool ok = rows != NULL;
    t->trimmed_starts = 0;
    for (uint32_t i = 0; ok && i < t->count && (row = json_array_get(rows, i)) != NULL; i++) {
        const int64_t start = MIN(t->ranges[i].start, cli_member_integer(row, "end_offset"));
        if (start > cli_member_integer(row, "start_offset"))
            ok = kafka_call(k, "trimTopic",
                            json_pack("{ss sI sI}", "topic", t->name, "partition", (json_int_t)i, "offset",
                                      (json_int_t)start),
                            NULL) == 0;
        t->trimmed_starts += ok ? start : 0;
    }
    json_decref(rows);
    return ok;
}

bool topics_trim(struct kafka_migration *k)
{
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next)
        if (topic_is_followed(t) && topic_sums(t).start > t->trimmed_starts && !trim(k, t))
            return false;
    return true;
}

/* ---- comparing ---- */

/* Writes the first difference in the settings or the offsets to `out`, or "". */
static bool find_difference(struct kafka_migration *k, const struct moving_topic *t, char *out, size_t size)
{
    json_t *topic = NULL, *rows = target_ranges(k, t), *value;
    const char *name;
    bool ok = rows != NULL && kafka_call(k, "getTopic", json_pack("{ss}", "topic", t->name), &topic) == 0;
    settings_compare_rest(k, t, cli_member(topic, "settings"));
    json_object_foreach (t->settings, name, value)
        if (ok && !json_equal(value, json_object_get(cli_member(topic, "settings"), name)))
            snprintf(out, size, "the setting %s differs", name);
    for (uint32_t i = 0; ok && i < t->count && out[0] == 0; i++) {
        const int64_t start = cli_member_integer(json_array_get(rows, i), "start_offset"),
                      end = cli_member_integer(json_array_get(rows, i), "end_offset");
        if (end != t->ranges[i].end)
            snprintf(out, size, "partition %u ends at %lld instead of %lld", i, (long long)end,
                     (long long)t->ranges[i].end);
        else if (start > t->ranges[i].start) /* The source's retention may be ahead at any time. */
            snprintf(out, size, "partition %u starts at %lld instead of %lld", i, (long long)start,
                     (long long)t->ranges[i].start);
    }
    json_decref(topic);
    json_decref(rows);
    return ok;
}

static bool compare(struct kafka_migration *k, const struct moving_topic *t)
{
    char text[sizeof(t->difference)] = "";
    const int64_t ends = topic_sums(t).end, target = t->phase == TOPIC_COMPLETE && t->cutover_ends >= 0
                                                         ? t->cutover_ends
                                                         : t->target_ends;
    if (t->phase == TOPIC_ABSENT || t->phase == TOPIC_FOREIGN)
        snprintf(text, sizeof(text),
                 t->phase == TOPIC_ABSENT ? "the target lacks it"
                                          : "the target has another topic of this name");
    else if (t->phase == TOPIC_COMPLETE && ends > target)
        snprintf(text, sizeof(text), "Kafka has received records after the cutover");
    else if (t->difference[0] != 0)
        snprintf(text, sizeof(text), "%s", t->difference);
    else if (t->phase == TOPIC_COPYING && t->count != t->target_count)
        snprintf(text, sizeof(text), "the target has %u partitions instead of %u", t->target_count, t->count);
    else if (t->phase == TOPIC_COPYING && !find_difference(k, t, text, sizeof(text)))
        return false;
    migrate_compare(k->m, &(struct migrate_comparison){"topic", t->name, ends, target,
                                                       target >= 0 ? MAX(ends - target, 0) : -1,
                                                       text[0] != 0 ? text : NULL});
    return true;
}

bool topics_compare(struct kafka_migration *k)
{
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        if (t->count == 0 && t->phase == TOPIC_COPYING)
            migrate_risk(k->m, "topic", t->name, "extra",
                         "Kafka no longer has it; delete the copy unless you need it");
        if (t->count > 0 && !compare(k, t))
            return false;
    }
    return true;
}

/* ---- the cutover ---- */

static bool await_leaders(struct kafka_migration *k, const struct moving_topic *t)
{
    for (uint32_t i = 0; i < t->target_count; i++) {
        const uint64_t deadline_ns = cli_now_ns() + (uint64_t)k->source.timeout_ms * NS_PER_MS;
        for (bool is_open = false; !is_open; cli_sleep_ms(is_open ? 0 : 10)) {
            if (target_probe(k->m, (struct target_partition){t->name, i}, &is_open, &k->error) != 0)
                return false;
            if (!is_open && cli_now_ns() > deadline_ns)
                return kafka_fail(&k->error, "the leader of %s/%u has not learned of the cutover", t->name,
                                  i);
        }
    }
    return true;
}

bool topics_cut_over(struct kafka_migration *k)
{
    for (struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        char ends[24];
        snprintf(ends, sizeof(ends), "%lld", (long long)topic_sums(t).end);
        if (t->phase == TOPIC_COPYING && kafka_call(k, "alterTopic",
                                                    json_pack("{ss s{sn ss}}", "topic", t->name, "settings",
                                                              MIGRATION_SETTING, MIGRATION_END, ends),
                                                    NULL) != 0)
            return false;
        if (t->phase == TOPIC_COPYING) {
            t->phase = TOPIC_COMPLETE;
            t->cutover_ends = topic_sums(t).end;
        }
    }
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next)
        if (t->phase == TOPIC_COMPLETE && !await_leaders(k, t))
            return false;
    return true;
}
