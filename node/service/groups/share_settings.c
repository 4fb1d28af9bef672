/* Checks the settings of share groups and translates them into queue settings. */
#include "node/service/groups/share_settings.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/groups/share_queues.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/definition_op.h"
#include "node/session/creators.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum key_index {
    OFFSET_RESET,
    DELIVERY_LIMIT,
    HEARTBEAT,
    ISOLATION,
    RECORD_LOCKS,
    LOCK_DURATION,
    RENEW,
    SESSION
};
_Static_assert(SESSION + 1 == SHARE_SETTINGS, "every key needs an index");

struct key {
    const char *name, *default_value, *help;
    int64_t min, max;              /* Both are 0 unless the value is a number. */
    const char *queue_name, *unit; /* The queue setting that takes the value, or NULL. */
};

/* clang-format off */
static const struct key keys[SHARE_SETTINGS] = {
    [OFFSET_RESET] = {"share.auto.offset.reset", "latest",
        .help = "Where the group starts in a topic: latest, earliest or by_duration:PnDTnHnMn.nS"},
    [DELIVERY_LIMIT] = {"share.delivery.count.limit", "5",
        "The limit on the deliveries of a record", 1, INT16_MAX, "max-attempts", ""},
    [HEARTBEAT] = {"share.heartbeat.interval.ms", "5000",
        "The heartbeat interval, capped at a third of the session timeout", .min = 100, .max = 600000},
    [ISOLATION] = {"share.isolation.level", "read_uncommitted",
        "read_committed, or read_uncommitted to get the records of open and aborted transactions too",
        .queue_name = "read-uncommitted"},
    [RECORD_LOCKS] = {"share.partition.max.record.locks", "2000",
        "The limit on acquired records in each partition", 1, 262144, "max-in-flight", ""},
    [LOCK_DURATION] = {"share.record.lock.duration.ms", "30000",
        "The time that a consumer has to acknowledge a record", 100, INT32_MAX, "lease", "ms"},
    [RENEW] = {"share.renew.acknowledge.enable", "true",
        .help = "Consumers can renew the lock of a record"},
    [SESSION] = {"share.session.timeout.ms", "45000",
        "The time without a heartbeat after which a member is removed", .min = 1000, .max = 3600000},
};
/* clang-format on */

/* ---- values ---- */

static const char *own_value(const struct service *s, const char *group, enum key_index k)
{
    return metadata_group_setting(view_metadata(s), group, keys[k].name);
}

static const char *value_of(const struct service *s, const char *group, enum key_index k)
{
    const char *own = own_value(s, group, k);
    return own != NULL ? own : keys[k].default_value;
}

uint32_t share_session_timeout_ms(const struct service *s, const char *group)
{
    return (uint32_t)strtoul(value_of(s, group, SESSION), NULL, 10);
}

uint32_t share_heartbeat_interval_ms(const struct service *s, const char *group)
{
    uint32_t interval_ms = (uint32_t)strtoul(value_of(s, group, HEARTBEAT), NULL, 10);
    uint32_t limit_ms = share_session_timeout_ms(s, group) / 3;
    return interval_ms < limit_ms ? interval_ms : limit_ms;
}

/* Parses "by_duration:" and a duration of ISO 8601. Returns milliseconds, or -1. */
static int64_t parse_by_duration(const char *text)
{
    static const char pattern[] =
        "^by_duration:P([0-9]{1,9}D)?(T([0-9]{1,9}H)?([0-9]{1,9}M)?([0-9]{1,9}(\\.[0-9]{1,9})?S)?)?$";
    static const double unit_ms[] = {[1] = 86400000, [3] = 3600000, [4] = 60000, [5] = 1000};
    enum { PARTS = sizeof(unit_ms) / sizeof(unit_ms[0]) };
    regex_t regex;
    regmatch_t parts[PARTS];
    if (regcomp(&regex, pattern, REG_EXTENDED | REG_ICASE) != 0)
        return -1;
    bool is_valid =
        regexec(&regex, text, PARTS, parts, 0) == 0 && strchr("PTpt", text[strlen(text) - 1]) == NULL;
    regfree(&regex);
    double ms = 0;
    for (size_t i = 0; is_valid && i < PARTS; i++)
        if (parts[i].rm_so >= 0)
            ms += unit_ms[i] * strtod(text + parts[i].rm_so, NULL);
    return is_valid ? (int64_t)ms : -1;
}

int share_settings_describe(const struct session *session, const char *group,
                            struct share_setting_view views[SHARE_SETTINGS])
{
    int denial = authorize(session, ACL_DESCRIBE_CONFIGS, ACL_GROUP, group);
    if (denial != 0)
        return denial;
    for (enum key_index k = 0; k <= SESSION; k++)
        views[k] = (struct share_setting_view){keys[k].name, keys[k].help, keys[k].default_value,
                                               own_value(session->service, group, k), keys[k].max > 0};
    return group[0] != '\0' ? 0 : ERR_INVALID_GROUP;
}

void share_settings_each_group(const struct session *session, void (*each)(void *data, const char *group),
                               void *data)
{
    if (authorize_permits(session, ACL_DESCRIBE_CONFIGS, ACL_CLUSTER, ACL_CLUSTER_NAME))
        metadata_each_configured_group(view_metadata(session->service), each, data);
}

/* ---- queue settings ---- */

static const struct queue_setting fixed[] = {
    {"hold", "false"}, {"backoff-on", "none"}, {"dead-letter", "drop"}};
enum { FIXED_COUNT = sizeof(fixed) / sizeof(fixed[0]) };

static void add_number(struct share_queue_settings *out, const char *name, int64_t value, const char *unit)
{
    char *text = out->values[out->count];
    snprintf(text, sizeof(out->values[0]), "%" PRId64 "%s", value, unit);
    out->items[out->count++] = (struct queue_setting){name, text};
}

static bool is_uncommitted(const char *level)
{
    return level == NULL || strcmp(level, "read_uncommitted") == 0;
}

static void translate(struct share_queue_settings *out, const struct key *key, const char *value)
{
    if (key == &keys[ISOLATION])
        out->items[out->count++] =
            (struct queue_setting){key->queue_name, is_uncommitted(value) ? "true" : "false"};
    else if (key->queue_name != NULL)
        add_number(out, key->queue_name, strtoll(value != NULL ? value : key->default_value, NULL, 10),
                   key->unit);
}

void share_settings_for_queue(const struct service *s, const char *group, const char *topic,
                              struct share_queue_settings *out)
{
    memcpy(out->items, fixed, sizeof(fixed));
    out->count = FIXED_COUNT;
    out->items[out->count++] = (struct queue_setting){"topic", topic};
    for (enum key_index k = 0; k <= SESSION; k++)
        translate(out, &keys[k], own_value(s, group, k));
    const char *reset = value_of(s, group, OFFSET_RESET);
    int64_t age_ms = parse_by_duration(reset), now_ms = cluster_wall_ms(s->cluster);
    if (age_ms >= 0 && age_ms < now_ms)
        add_number(out, "start-time", now_ms - age_ms, "");
    else
        out->items[out->count++] = (struct queue_setting){"start", age_ms < 0 ? reset : "earliest"};
}

static bool is_fixed(const struct queue_setting *setting)
{
    for (size_t i = 0; i < FIXED_COUNT; i++)
        if (strcmp(setting->name, fixed[i].name) == 0)
            return strcmp(setting->value, fixed[i].value) == 0;
    return false;
}

static bool is_chosen_by_group(const char *name)
{
    for (enum key_index k = 0; k <= SESSION; k++)
        if (keys[k].queue_name != NULL && strcmp(name, keys[k].queue_name) == 0)
            return true;
    return strcmp(name, "topic") == 0 || strcmp(name, "start") == 0 || strcmp(name, "start-time") == 0;
}

bool share_settings_are_custom(const struct queue_meta *q)
{
    size_t fixed_count = 0;
    for (size_t i = 0; i < q->set_count; i++) {
        if (is_fixed(&q->set[i]))
            fixed_count++;
        else if (!is_chosen_by_group(q->set[i].name))
            return true;
    }
    return fixed_count < FIXED_COUNT;
}

/* ---- changes ---- */

static int check_value(struct definition_op *op, enum key_index k, const char *value)
{
    const struct key *key = &keys[k];
    if (k == OFFSET_RESET) {
        if (strcmp(value, "latest") == 0 || strcmp(value, "earliest") == 0 || parse_by_duration(value) >= 0)
            return 0;
        return op_fail(op, ERR_INVALID_CONFIG,
                       "%s is '%.64s', allowed: latest, earliest or by_duration:PnDTnHnMn.nS", key->name,
                       value);
    }
    if (k == ISOLATION && !is_uncommitted(value) && strcmp(value, "read_committed") != 0)
        return op_fail(op, ERR_INVALID_CONFIG, "%s is '%.64s', allowed: read_committed or read_uncommitted",
                       key->name, value);
    if (key->max == 0) {
        if (k == ISOLATION || strcmp(value, key->default_value) == 0)
            return 0;
        return op_fail(op, ERR_INVALID_CONFIG, "%s is '%.64s', but only %s is supported", key->name, value,
                       key->default_value);
    }
    char *end;
    int64_t number = strtoll(value, &end, 10);
    if (*end == '\0' && end - value <= 10 && number >= key->min && number <= key->max)
        return 0;
    return op_fail(op, ERR_INVALID_CONFIG, "%s is '%.64s', allowed: %" PRId64 " to %" PRId64, key->name,
                   value, key->min, key->max);
}

/* Checks the request and stores its changes by key. A key that does not change has no name. */
static int collect_changes(struct definition_op *op, struct queue_setting by_key[SHARE_SETTINGS])
{
    const struct share_settings_change *change = op->share.change;
    for (enum key_index k = 0; k <= SESSION; k++) {
        bool is_reset = change->replaces_all && own_value(op->service, op->name, k) != NULL;
        by_key[k] = (struct queue_setting){is_reset ? keys[k].name : NULL, NULL};
    }
    for (size_t i = 0; i < change->count; i++) {
        const struct queue_setting *item = &change->items[i];
        enum key_index k = 0;
        while (k <= SESSION && strcmp(keys[k].name, item->name) != 0)
            k++;
        if (k > SESSION)
            return op_fail(op, ERR_INVALID_CONFIG,
                           "the group setting %.64s is not supported; describe all of the group's settings "
                           "to list those that are",
                           item->name);
        if (item->value != NULL && check_value(op, k, item->value) != 0)
            return ERR_INVALID_CONFIG;
        by_key[k] = *item;
    }
    return 0;
}

struct next_queue {
    uint64_t after_id, id;
};

static void find_next_queue(void *data, const struct queue_meta *q)
{
    struct next_queue *next = data;
    if (q->id > next->after_id && (next->id == 0 || q->id < next->id))
        next->id = q->id;
}

static void on_queue_altered(struct cluster_op *change)
{
    if (change->status == ERR_UNKNOWN_QUEUE)
        change->status = 0;
    op_on_step(change);
}

/* Runs once for each queue, in id order, and then stores the group's settings. */
static int submit_next_change(struct definition_op *op, const struct queue_setting by_key[SHARE_SETTINGS])
{
    struct queue_setting changes[SHARE_SETTINGS];
    struct share_queue_settings translated = {.count = 0};
    struct next_queue next = {op->share.last_queue_id, 0};
    char detail[AUDITED_DETAIL_SIZE];
    size_t count = 0;
    for (enum key_index k = 0; k <= SESSION; k++) {
        if (by_key[k].name == NULL)
            continue;
        changes[count++] = by_key[k];
        translate(&translated, &keys[k], by_key[k].value);
    }
    if (op->share.last_queue_id == 0 && !group_may_have_settings(op->session, op->name))
        return op_fail(op, ERR_TOO_LARGE, GROUP_SETTINGS_SHARE_MESSAGE);
    (void)share_each_queue(op->service, op->name, find_next_queue, &next);
    if (next.id != 0 && translated.count > 0) {
        op->share.last_queue_id = next.id;
        creators_charge(op->session, &op->change);
        cluster_alter_queue(op->service->cluster, &op->change, next.id, translated.items, translated.count,
                            on_queue_altered);
    } else {
        op_describe_settings(changes, count, detail);
        op_begin_change(op, "alter-group", detail);
        cluster_alter_group(op->service->cluster, &op->change, op->name, changes, count, op_on_changed);
    }
    return OP_PENDING;
}

static bool changes_queues(const struct queue_setting by_key[SHARE_SETTINGS])
{
    for (enum key_index k = 0; k <= SESSION; k++)
        if (by_key[k].name != NULL && keys[k].queue_name != NULL)
            return true;
    return false;
}

struct flow_check {
    const struct definition_op *op;
    struct share_queue_settings changes;
    int status;
};

static void check_flow(void *data, const struct queue_meta *q)
{
    struct flow_check *c = data;
    if (c->status == 0)
        c->status = op_check_changes_of(c->op, q, c->changes.items, c->changes.count);
}

/* A lower limit can send more records to the dead-letter queue of a queue with custom settings. */
static int check_dead_letter_rights(struct definition_op *op,
                                    const struct queue_setting by_key[SHARE_SETTINGS])
{
    struct flow_check c = {.op = op};
    for (enum key_index k = 0; k <= SESSION; k++)
        if (by_key[k].name != NULL)
            translate(&c.changes, &keys[k], by_key[k].value);
    (void)share_each_queue(op->service, op->name, check_flow, &c);
    return c.status == ERR_QUEUE_DENIED || c.status == ERR_EXCHANGE_DENIED ? ERR_GROUP_DENIED : c.status;
}

static int evaluate_alter(struct definition_op *op)
{
    struct queue_setting by_key[SHARE_SETTINGS];
    int rc = op_require(op, ACL_ALTER_CONFIGS, ACL_GROUP, op->name);
    if (rc != 0 || (rc = collect_changes(op, by_key)) != 0)
        return rc;
    if (op->name[0] == '\0')
        return op_fail(op, ERR_INVALID_GROUP, "%s", error_text(ERR_INVALID_GROUP));
    if (changes_queues(by_key) && !share_queues_permit(op->session, ACL_ALTER, op->name))
        return op_fail(op, ERR_GROUP_DENIED, SHARE_QUEUE_DENIED_MESSAGE("alter"));
    if ((rc = check_dead_letter_rights(op, by_key)) != 0)
        return rc;
    return op->share.change->only_check ? 0 : submit_next_change(op, by_key);
}

void share_settings_alter(const struct session *session, struct definition_req *req, const char *group,
                          const struct share_settings_change *change, definition_cb cb)
{
    const struct definition_op call = {evaluate_alter, "group", "", group, .share = {change, 0}};
    definition_op_start(session, req, &call, cb);
}
