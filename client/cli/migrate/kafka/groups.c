/* Copies and compares the offsets of consumer groups; see state.h.
 *
 * An offset is copied even if the records have not reached it, because the target lets such a consumer wait.
 * It never replaces one that a consumer has committed on the target, so a group may move before the cutover.
 */
#include "client/cli/migrate/kafka/state.h"

#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include <sodium/utils.h>
#include <stdlib.h>
#include <string.h>

enum group_flag {
    GROUP_RUNS = 1,
    GROUP_IS_OTHER = 2, /* It does not use the protocol of consumers. */
    GROUP_HIDES_STATE = 4,
    GROUP_ONLY_COORDINATES = 8, /* It belongs to Connect or a schema registry, and has no position. */
};
enum { OFFSET_KEY_SIZE = 2 * TARGET_TOPIC_ID_SIZE + 16 };

/* ---- the source ---- */

/* librdkafka's newer request omits the groups of other protocols, such as that of Kafka Streams, which have
 * offsets too, and gets no states from Kafka before 2.6. The older one calls every group Dead that does not
 * use the classic protocol, even one with members. */
static bool add_other_groups(struct kafka_migration *k, json_t *groups)
{
    const struct rd_kafka_group_list *list = NULL;
    rd_kafka_resp_err_t code = rd_kafka_list_groups(k->source.handle, NULL, &list, k->source.timeout_ms);
    for (int i = 0; code == 0 && i < list->group_cnt; i++) {
        const struct rd_kafka_group_info *g = &list->groups[i];
        json_t *known = json_object_get(groups, g->group);
        const int flags = strcmp(g->state, "Empty") == 0                 ? 0
                          : strcmp(g->state, "Dead") == 0 || g->err != 0 ? GROUP_HIDES_STATE
                                                                         : GROUP_RUNS;
        const bool only_coordinates =
            strcmp(g->protocol_type, "connect") == 0 || strcmp(g->protocol_type, "sr") == 0;
        if (known == NULL)
            json_object_set_new_nocheck(
                groups, g->group,
                json_integer(GROUP_IS_OTHER | flags | (only_coordinates ? GROUP_ONLY_COORDINATES : 0)));
        else if (flags != GROUP_HIDES_STATE)
            json_integer_set(known, flags);
    }
    if (list != NULL)
        rd_kafka_group_list_destroy(list);
    return code == 0 || kafka_request_failed(&k->source, "list all groups", code, &k->error);
}

/* Returns a new object that maps names to their enum group_flag, or NULL. */
static json_t *list_groups(struct kafka_migration *k, bool is_thorough)
{
    rd_kafka_AdminOptions_t *options = kafka_options(&k->source);
    rd_kafka_ListConsumerGroups(k->source.handle, options, k->source.queue);
    rd_kafka_event_t *event = kafka_await(&k->source, options, "list the groups", false, &k->error);
    if (event == NULL)
        return NULL;
    const rd_kafka_ListConsumerGroups_result_t *result = rd_kafka_event_ListConsumerGroups_result(event);
    size_t count, error_count;
    const rd_kafka_error_t **errors = rd_kafka_ListConsumerGroups_result_errors(result, &error_count);
    const rd_kafka_ConsumerGroupListing_t **listed = rd_kafka_ListConsumerGroups_result_valid(result, &count);
    json_t *groups = error_count == 0 ? json_object() : NULL;
    if (groups == NULL)
        kafka_request_failed(&k->source, "list all groups", rd_kafka_error_code(errors[0]), &k->error);
    for (size_t i = 0; groups != NULL && i < count; i++) {
        const rd_kafka_consumer_group_state_t state = rd_kafka_ConsumerGroupListing_state(listed[i]);
        /* librdkafka reports Assigning and Reconciling as unknown. */
        const bool has_stopped =
            state == RD_KAFKA_CONSUMER_GROUP_STATE_EMPTY || state == RD_KAFKA_CONSUMER_GROUP_STATE_DEAD;
        json_object_set_new_nocheck(groups, rd_kafka_ConsumerGroupListing_group_id(listed[i]),
                                    json_integer(has_stopped ? 0 : GROUP_RUNS));
    }
    rd_kafka_event_destroy(event);
    if (groups == NULL || !is_thorough || add_other_groups(k, groups))
        return groups;
    json_decref(groups);
    return NULL;
}

/* Returns the group's offsets, which the caller destroys, or NULL. */
static rd_kafka_topic_partition_list_t *read_offsets(struct kafka_migration *k, const char *group)
{
    char action[320];
    size_t count;
    snprintf(action, sizeof(action), "read the offsets of group %s", group);
    rd_kafka_ListConsumerGroupOffsets_t *request = rd_kafka_ListConsumerGroupOffsets_new(group, NULL);
    rd_kafka_AdminOptions_t *options = kafka_options(&k->source);
    rd_kafka_ListConsumerGroupOffsets(k->source.handle, &request, 1, options, k->source.queue);
    rd_kafka_ListConsumerGroupOffsets_destroy(request);
    rd_kafka_event_t *event = kafka_await(&k->source, options, action, false, &k->error);
    if (event == NULL)
        return NULL;
    const rd_kafka_group_result_t *result = rd_kafka_ListConsumerGroupOffsets_result_groups(
        rd_kafka_event_ListConsumerGroupOffsets_result(event), &count)[0];
    const rd_kafka_topic_partition_list_t *found = rd_kafka_group_result_partitions(result);
    rd_kafka_topic_partition_list_t *offsets = NULL;
    rd_kafka_resp_err_t code = rd_kafka_error_code(rd_kafka_group_result_error(result));
    for (int i = 0; found != NULL && i < found->cnt && code == 0; i++)
        code = found->elems[i].err;
    if (code != 0)
        kafka_request_failed(&k->source, action, code, &k->error);
    else
        offsets =
            found != NULL ? rd_kafka_topic_partition_list_copy(found) : rd_kafka_topic_partition_list_new(0);
    rd_kafka_event_destroy(event);
    return offsets;
}

/* ---- one group ---- */

/* How the target's offsets relate to the source's. */
struct group_plan {
    json_t *target;               /* Maps offset_key to [offset, metadata, is_copied]. */
    json_t *unmatched;            /* The part of `target` that the source lacks. */
    struct target_offset *writes; /* They own their metadata. */
    size_t write_count;
    int64_t source_sum, target_sum, differing, stale;
    bool has_moved; /* A consumer has committed on the target. */
    bool is_ahead;  /* Its commit is beyond that on the source. */
    bool has_wrong_topic;
};

static const char *offset_key(const uint8_t *topic_id, uint32_t partition, char key[OFFSET_KEY_SIZE])
{
    sodium_bin2hex(key, OFFSET_KEY_SIZE, topic_id, TARGET_TOPIC_ID_SIZE);
    snprintf(key + 2 * TARGET_TOPIC_ID_SIZE, OFFSET_KEY_SIZE - 2 * TARGET_TOPIC_ID_SIZE, "/%u", partition);
    return key;
}

static void add_target_offset(void *target, const struct target_offset *o)
{
    char key[OFFSET_KEY_SIZE];
    json_object_set_new(
        target, offset_key(o->topic_id, o->partition, key),
        json_pack("[Iob]", (json_int_t)o->offset, json_string_nocheck(o->metadata), o->is_copied));
}

/* The target returns metadata only up to its first zero byte. */
static bool has_metadata(const rd_kafka_topic_partition_t *p, const char *text)
{
    const size_t size = p->metadata != NULL ? strnlen(p->metadata, p->metadata_size) : 0;
    return size == strlen(text) && (size == 0 || memcmp(p->metadata, text, size) == 0);
}

static char *encode_metadata(const rd_kafka_topic_partition_t *p)
{
    const char *bytes = p->metadata;
    char *text = memory_zalloc(2 * p->metadata_size + 1), *at = text;
    for (size_t i = 0; i < p->metadata_size; i++)
        at = bytes[i] != 0 ? mempcpy(at, &bytes[i], 1) : stpcpy(at, MIGRATION_ZERO_BYTE);
    return text;
}

static void plan_offset(struct group_plan *plan, const struct moving_topic *t,
                        const rd_kafka_topic_partition_t *p)
{
    char key[OFFSET_KEY_SIZE];
    const bool exists =
        (t->phase == TOPIC_COPYING || t->phase == TOPIC_COMPLETE) && (uint32_t)p->partition < t->target_count;
    const json_t *found =
        exists ? json_object_get(plan->target, offset_key(t->id, (uint32_t)p->partition, key)) : NULL;
    const int64_t offset = json_integer_value(json_array_get(found, 0));
    const bool has_moved = json_is_false(json_array_get(found, 2));
    const bool matches = has_moved ? offset >= p->offset
                                   : found != NULL && offset == p->offset &&
                                         has_metadata(p, json_string_value(json_array_get(found, 1)));
    if (found != NULL)
        json_object_del(plan->unmatched, key);
    plan->source_sum += p->offset;
    plan->target_sum += offset;
    plan->differing += !matches || t->difference[0] != 0;
    plan->has_wrong_topic |= t->difference[0] != 0;
    plan->is_ahead |= has_moved && t->phase == TOPIC_COPYING && offset > p->offset;
    plan->has_moved |= has_moved && t->phase == TOPIC_COPYING;
    if (matches || has_moved || !exists || !topic_is_followed(t))
        return;
    struct target_offset *write = &plan->writes[plan->write_count++];
    *write = (struct target_offset){
        .partition = (uint32_t)p->partition, .offset = p->offset, .metadata = encode_metadata(p)};
    memcpy(write->topic_id, t->id, sizeof(t->id));
}

/* A group that has committed on the target may depend on its copied offsets, whatever Kafka does with them.
 */
static bool has_only_copies(json_t *target)
{
    const char *key;
    json_t *offset;
    json_object_foreach (target, key, offset)
        if (json_is_false(json_array_get(offset, 2)))
            return false;
    return json_object_size(target) > 0;
}

/* Returns true if a consumer has committed one of these offsets in a topic that is being copied. */
static bool has_own_offset(const struct kafka_migration *k, const json_t *offsets)
{
    char key[OFFSET_KEY_SIZE];
    for (const struct moving_topic *t = k->topics; t != NULL && json_object_size(offsets) > 0; t = t->next)
        for (uint32_t i = 0; topic_is_followed(t) && i < t->count; i++)
            if (json_is_false(json_array_get(json_object_get(offsets, offset_key(t->id, i, key)), 2)))
                return true;
    return false;
}

/* Counts the copies of offsets that the source has deleted. With `deletes`, it deletes all the group's
 * offsets in their topics. Only the cutover does so, because the nodes could not reject a paused tool's
 * deletion. */
static bool find_stale(struct kafka_migration *k, const char *group, struct group_plan *plan, bool deletes)
{
    char key[OFFSET_KEY_SIZE];
    if (json_object_size(plan->unmatched) == 0 || !has_only_copies(plan->target))
        return true;
    for (const struct moving_topic *t = k->topics; t != NULL; t = t->next) {
        const int64_t before = plan->stale;
        for (uint32_t i = 0; topic_is_followed(t) && i < t->count; i++)
            plan->stale += json_object_get(plan->unmatched, offset_key(t->id, i, key)) != NULL;
        if (deletes && plan->stale > before &&
            kafka_call(k, "deleteGroup",
                       json_pack("{so ss}", "group", cli_json_text(group), "topic", t->name), NULL) != 0)
            return kafka_fail(&k->error, "cannot delete the offsets of group %s that Kafka has deleted: %s",
                              group, k->m->target.error.message);
    }
    return true;
}

static void report(struct kafka_migration *k, const char *group, const struct group_plan *plan)
{
    char text[160];
    const int64_t count = plan->differing + plan->stale;
    snprintf(text, sizeof(text), "%lld of its offsets differ%s", (long long)count,
             plan->has_wrong_topic ? ", because the copy of a topic is wrong"
             : plan->has_moved     ? ", and it has committed on both sides"
             : plan->stale > 0     ? "; the cutover deletes those that Kafka has deleted"
                                   : "");
    migrate_compare(k->m, &(struct migrate_comparison){"group", group, plan->source_sum, plan->target_sum,
                                                       count, count > 0 ? text : NULL});
}

static bool pass_group(struct kafka_migration *k, enum kafka_pass pass, const char *group,
                       const rd_kafka_topic_partition_list_t *offsets)
{
    struct group_plan plan = {.target = json_object(),
                              .writes = memory_alloc(((size_t)offsets->cnt + 1) * sizeof(*plan.writes))};
    int rc = target_each_offset(k->m, group, add_target_offset, plan.target, &k->error);
    plan.unmatched = json_copy(plan.target);
    for (int i = 0; rc == 0 && i < offsets->cnt; i++) {
        const struct moving_topic *t = kafka_find_topic(k, offsets->elems[i].topic);
        if (t != NULL && t->count > 0 && offsets->elems[i].offset >= 0)
            plan_offset(&plan, t, &offsets->elems[i]);
    }
    const bool ok = rc != 0 || pass == PASS_COPY || find_stale(k, group, &plan, pass == PASS_PRUNE);
    if (plan.is_ahead || has_own_offset(k, plan.unmatched))
        migrate_risk(k->m, "group", group, "ahead",
                     "it has committed later offsets on Flotilla, so it skips the records before them; if "
                     "that was a trial, delete the group there");
    if (rc == 0 && pass == PASS_COPY)
        rc = target_commit(k->m, group, plan.writes, plan.write_count, &k->error);
    else if (rc == 0 && pass == PASS_COMPARE && offsets->cnt + plan.stale > 0)
        report(k, group, &plan);
    if (rc == ERR_INVALID_GROUP)
        migrate_risk(k->m, "group", group, "unsupported", "its offsets are not copied: %s", error_text(rc));
    for (size_t i = 0; i < plan.write_count; i++)
        free((char *)plan.writes[i].metadata);
    free(plan.writes);
    json_decref(plan.target);
    json_decref(plan.unmatched);
    /* The comparison shows a group that has members on the target, or that a cutover has overtaken. */
    return ok &&
           (rc == 0 || rc == ERR_GROUP_NOT_EMPTY || rc == ERR_INVALID_CONFIG || rc == ERR_INVALID_GROUP);
}

/* ---- all groups ---- */

/* Adds the groups that have been copied, and that the source no longer lists. */
static bool add_copied_groups(struct kafka_migration *k, json_t *groups)
{
    json_t *list, *item;
    bool ok = true;
    if (kafka_call_all(k, "listGroups", json_object(), &list) != 0)
        return false;
    for (size_t i = 0; ok && (item = json_array_get(cli_member(list, "items"), i)) != NULL; i++) {
        const char *name = cli_member_text(item, "name");
        if (json_object_get(groups, name) != NULL)
            continue;
        json_t *offsets = json_object();
        ok = target_each_offset(k->m, name, add_target_offset, offsets, &k->error) == 0;
        if (has_only_copies(offsets))
            json_object_set_new_nocheck(groups, name, json_integer(0));
        json_decref(offsets);
    }
    json_decref(list);
    return ok;
}

static bool visit_group(struct kafka_migration *k, enum kafka_pass pass, const char *name, json_int_t flags)
{
    rd_kafka_topic_partition_list_t *offsets = read_offsets(k, name);
    if (offsets == NULL)
        return false;
    if (offsets->cnt == 0 && (flags & GROUP_IS_OTHER) && !(flags & GROUP_ONLY_COORDINATES))
        migrate_risk(k->m, "group", name, "position",
                     "it is a share group or has an unknown type, so its position and settings are not "
                     "copied, and it would skip its backlog. Let it finish on Kafka, or create the queue "
                     "GROUP@TOPIC with --topic and --start-offsets");
    if (offsets->cnt > 0 && (flags & GROUP_HIDES_STATE))
        migrate_risk(k->m, "group", name, "members",
                     "it may still have members, whose later commits would be lost; `kafka-streams-groups "
                     "--list --state` must show it as Empty");
    if (offsets->cnt > 0 && pass == PASS_COUNT)
        migrate_count(k->m, "group", 1);
    const bool ok =
        pass == PASS_COUNT || (pass == PASS_COPY && offsets->cnt == 0) || pass_group(k, pass, name, offsets);
    rd_kafka_topic_partition_list_destroy(offsets);
    return ok;
}

bool groups_pass(struct kafka_migration *k, enum kafka_pass pass, bool is_thorough)
{
    json_t *groups = list_groups(k, is_thorough), *flags;
    const char *name;
    bool ok = groups != NULL && (pass == PASS_COUNT || pass == PASS_COPY || add_copied_groups(k, groups));
    json_object_foreach (groups, name, flags)
        ok = ok && visit_group(k, pass, name, json_integer_value(flags));
    json_decref(groups);
    return ok;
}

static bool check_stopped(struct kafka_migration *k, const char *name, json_int_t flags)
{
    if (!(flags & GROUP_RUNS) || (flags & GROUP_ONLY_COORDINATES))
        return true;
    kafka_note(k, MIGRATE_ACTION, "group", name, "stop its consumers on Kafka");
    return kafka_give_up(&k->error,
                         "group %s still has members on Kafka, whose later commits would be lost; a "
                         "killed consumer counts until its session times out",
                         name);
}

bool groups_check_stopped(struct kafka_migration *k)
{
    json_t *groups = list_groups(k, true), *flags;
    const char *name;
    bool ok = groups != NULL;
    json_object_foreach (groups, name, flags)
        ok = check_stopped(k, name, json_integer_value(flags)) && ok;
    json_decref(groups);
    return ok;
}
