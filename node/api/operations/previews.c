/* The operation that counts the messages which changes of queues and policies would remove.
 *
 * It derives each queue's future settings. If those can remove messages, it describes the queue and, where
 * ages, sizes or failures decide, lists its messages. What it cannot examine in time is an upper limit or
 * unknown. */
#include "node/api/operations/policies.h"
#include "node/api/values.h"
#include "node/env/pace.h"
#include "node/service/timestamps.h"
#include "proto/queue/dependencies.h"
#include "proto/queue/removal_causes.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    WORKERS = 8,
    PREVIEW_MS = 3000,           /* No examination starts after this time. */
    EXAMINATION_MS = 2000,       /* Limit on one wait for a queue's leaders. */
    LISTED_BYTES_MAX = 64 << 20, /* Limit on the messages that one call reads. */
    MESSAGE_COST_BYTES = 256,
    SUMMARIES_MAX = 20,
    QUEUE_STEPS = 2000, /* The cost of deriving the settings, as in pattern_steps. */
    STEP_COST = 15,     /* As in pace.h. */
    NEEDS_LIST = CAUSE_TTL | CAUSE_MAX_BYTES | CAUSE_MAX_ATTEMPTS,
};

/* A policy as it would be. It owns its text, because the metadata can change during the call. */
struct future_policy {
    struct policy policy;
    struct pattern *pattern;
    json_t *properties;
    struct queue_setting settings[POLICY_SETTINGS_MAX];
};

/* Examines one queue at a time. */
struct worker {
    struct preview *preview;
    struct env_task task;
    struct pace pace;
    uint64_t unpaid_cost; /* Of the last queue, which the next one waits for. */
    struct inspect_req req;
    uint64_t queue_id;
    struct queue_settings after; /* Its strings are not valid. */
    unsigned causes;
    struct queue_stats stats;
    uint64_t excess; /* Over max-length, in all partitions. */
    uint64_t certain,
        exhausted;      /* The listed messages that would be removed now, or at their next failure. */
    struct bytes sizes; /* Of uint64_t: the bodies of a log's ready messages that would not expire. */
    int64_t log;        /* Identifies that log. */
};

struct preview {
    struct api_call *call;
    json_t *changes; /* The settings that change, by queue id. */
    json_t *vhosts;  /* For each one with a changed policy: its policies' properties, by kind and name. */
    struct future_policy *policies;
    size_t policy_count;
    struct bytes queue_ids;
    size_t next_queue, listed_bytes;
    uint64_t deadline_ms;
    json_t *items, *summaries;
    json_int_t omitted, omitted_summaries;
    unsigned running;
    struct worker workers[WORKERS];
};

static const char *member_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

static bool is(const json_t *object, const char *member, const char *text)
{
    return strcmp(member_text(object, member), text) == 0;
}

static bool is_overdue(const struct preview *p)
{
    return api_is_canceled(p->call) || env_now_ms(p->call->service->env) >= p->deadline_ms;
}

/* ---- the future settings ---- */

static json_t *id_key(uint64_t queue_id)
{
    return json_sprintf("%" PRIu64, queue_id);
}

static void copy_policy(void *data, const struct policy *p)
{
    char targets[POLICY_TARGETS_SIZE];
    json_t *properties = json_pack("{so so ss}", "pattern", json_string_nocheck(p->pattern), "priority",
                                   json_sprintf("%" PRId32, p->priority), "apply-to",
                                   policy_targets_text(p->targets, targets));
    if (!p->implies)
        json_object_set_new(properties, "implies", json_string("false"));
    for (size_t i = 0; i < p->setting_count; i++)
        json_object_set_new(properties, p->settings[i].name, json_string_nocheck(p->settings[i].value));
    json_object_set_new_nocheck(json_object_get(data, p->is_operator ? "operator-policy" : "policy"), p->name,
                                properties);
}

static void add_queue(void *data, const struct queue_meta *q)
{
    bytes_append(&((struct preview *)data)->queue_ids, &q->id, sizeof q->id);
}

static void change_policy(struct preview *p, const char *vhost, json_t *change)
{
    json_t *kinds = json_object_get(p->vhosts, vhost), *value;
    const char *name = member_text(change, "name"), *key;
    if (kinds == NULL) {
        json_object_set_new(p->vhosts, vhost, kinds = json_pack("{s{} s{}}", "policy", "operator-policy"));
        view_each_policy(p->call->session, vhost, copy_policy, kinds);
        view_each_queue(p->call->session, vhost, add_queue, p);
    }
    json_t *policies = json_object_get(kinds, member_text(change, "kind"));
    if (is(change, "action", "delete")) {
        json_object_del(policies, name);
        return;
    }
    if (is(change, "action", "create") || json_object_get(policies, name) == NULL)
        json_object_set_new(policies, name, json_object());
    json_object_foreach (json_object_get(change, "settings"), key, value)
        if (json_is_null(value))
            json_object_del(json_object_get(policies, name), key);
        else
            json_object_set(json_object_get(policies, name), key, value);
}

/* Returns false if the policy is invalid. */
static bool parse_policy(struct future_policy *f, struct error *error)
{
    static const char *const others[] = {"pattern", "priority", "apply-to", "rabbitmq", "implies"};
    const char *name, *targets = member_text(f->properties, "apply-to");
    json_t *value;
    f->policy.pattern = member_text(f->properties, "pattern");
    f->policy.priority = (int32_t)strtol(member_text(f->properties, "priority"), NULL, 10);
    f->policy.settings = f->settings;
    json_object_foreach (f->properties, name, value) {
        bool is_setting = f->policy.setting_count < POLICY_SETTINGS_MAX;
        for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
            is_setting &= strcmp(name, others[i]) != 0;
        if (is_setting)
            f->settings[f->policy.setting_count++] = (struct queue_setting){name, json_string_value(value)};
    }

    if (!policy_targets_parse(targets[0] != '\0' ? targets : "queues", &f->policy.targets)) {
        (void)error_set(error, ERR_INVALID_CONFIG, "apply-to must be " POLICY_TARGET_NAMES);
        return false;
    }
    return policy_check(&f->policy, NULL, error) == 0 &&
           (f->pattern = pattern_create(f->policy.pattern, error)) != NULL;
}

static bool parse_policies(struct preview *p, struct error *error)
{
    const char *vhost, *kind, *name;
    json_t *kinds, *policies, *properties;
    size_t count = 0;
    json_object_foreach (p->vhosts, vhost, kinds)
        json_object_foreach (kinds, kind, policies)
            count += json_object_size(policies);
    p->policies = api_allocate(p->call, (count + 1) * sizeof(*p->policies));
    json_object_foreach (p->vhosts, vhost, kinds) {
        uint64_t steps = 0;
        json_object_foreach (kinds, kind, policies) {
            json_object_foreach (policies, name, properties) {
                struct future_policy *f = &p->policies[p->policy_count++];
                f->policy = (struct policy){vhost, name, .rabbitmq = "",
                                            .implies = !is(properties, "implies", "false"),
                                            .is_operator = strcmp(kind, "policy") != 0};
                f->properties = properties;
                if (!parse_policy(f, error))
                    return false;
                steps += pattern_steps(f->pattern);
                if (!view_admits_patterns(steps)) {
                    (void)error_set(
                        error, ERR_INVALID_CONFIG,
                        "the patterns of vhost '%s' would be too costly; use fewer or simpler ones", vhost);
                    return false;
                }
            }
        }
    }
    return true;
}

static bool precedes(const struct policy *a, const struct policy *b)
{
    return a->priority != b->priority ? a->priority > b->priority : strcmp(a->name, b->name) < 0;
}

/* Sets the queue's future policy and operator policy. Returns the number of steps. */
static uint64_t match(const struct preview *p, const struct queue_meta *q, unsigned target,
                      const struct policy *best[2])
{
    struct pattern_name name;
    uint64_t steps = p->policy_count;
    pattern_name_init(&name, q->name);
    best[0] = best[1] = NULL;
    for (const struct future_policy *f = p->policies; f < p->policies + p->policy_count; f++) {
        if ((f->policy.targets & target) == 0 || strcmp(f->policy.vhost, q->vhost) != 0)
            continue;
        const struct policy **slot = &best[f->policy.is_operator];
        steps += pattern_steps_for_names(f->pattern, 1, strlen(q->name));
        if ((*slot == NULL || precedes(&f->policy, *slot)) && pattern_matches(f->pattern, &name))
            *slot = &f->policy;
    }
    return steps;
}

static void note_summary(struct preview *p, const struct queue_meta *q, const struct queue_settings *future)
{
    char before[FAILURE_SUMMARY_SIZE], after[FAILURE_SUMMARY_SIZE];
    if (strcmp(queue_failure_summary(q->name, &q->settings, before),
               queue_failure_summary(q->name, future, after)) == 0)
        return;
    if (json_array_size(p->summaries) == SUMMARIES_MAX)
        p->omitted_summaries++;
    else
        json_array_append_new(p->summaries,
                              json_pack("{so so so}", "vhost", value_of_text(q->vhost), "queue",
                                        value_of_text(q->name), "on_failure", value_of_text(after)));
}

/* Sets `after` and `causes`. An invalid change has no cause, because it will be rejected. Returns the number
 * of steps. */
static uint64_t derive(struct worker *w, const struct queue_meta *q)
{
    struct queue_setting all[2 * QUEUE_SETTINGS_MAX];
    struct queue_settings before = q->settings, own;
    struct policy_outcome outcome;
    struct policy_subject subject = view_inheritance(q, &outcome);
    const struct policy *policies[] = {q->policy, q->operator_policy};
    json_t *key = id_key(q->id), *value;
    const char *name;
    memcpy(all, q->set, q->set_count * sizeof(all[0]));
    subject.set = all;
    struct queue_setting given[QUEUE_SETTINGS_MAX - 1];
    struct merged_settings merged;
    size_t count = 0;
    json_object_foreach (json_object_get(w->preview->changes, json_string_value(key)), name, value)
        if (count < sizeof given / sizeof given[0])
            given[count++] = (struct queue_setting){name, json_string_value(value)};
    json_decref(key);
    queue_settings_merge(&merged, &subject, given, count, false);
    for (size_t i = 0; i < merged.count; i++) {
        all[subject.set_count++] = merged.changes[i];
        subject.chosen &= ~queue_setting_bit(merged.changes[i].name);
    }
    subject.chosen |= merged.chosen;
    uint64_t steps = QUEUE_STEPS;
    if (json_object_get(w->preview->vhosts, q->vhost) != NULL && view_admits_policies(q))
        steps += match(w->preview, q, policy_target_of(&subject), policies);
    (void)queue_settings_parse(&own, q->set, q->set_count, NULL);
    before.ttl_ms = own.ttl_ms;
    w->causes = 0;
    if (queue_settings_parse(&own, all, subject.set_count, NULL) != 0)
        return steps;
    policy_resolve(&subject, policies[0], policies[1], &outcome);
    if (count == 0) /* A queue's own change reports its summary itself. */
        note_summary(w->preview, q, &outcome.settings);
    w->after = outcome.settings;
    w->after.ttl_ms = own.ttl_ms;
    w->causes = removal_causes_of(&before, &w->after);
    return steps;
}

/* ---- the result ---- */

enum accuracy { EXACT, UPPER_LIMIT, UNKNOWN };

static const char *fate_of(const struct worker *w)
{
    const struct queue_settings *s = &w->after;
    if (s->dead_letter == DEAD_LETTER_DROP ||
        (w->causes & (CAUSE_EXPIRES | CAUSE_HOLD | CAUSE_DEAD_LETTER)) != 0 ||
        (s->dead_letter_on != DEAD_LETTER_ON_ALL && w->causes != CAUSE_MAX_ATTEMPTS))
        return "deletes";
    return "makes dead letters of";
}

static void report(struct worker *w, uint64_t count, enum accuracy accuracy)
{
    struct preview *p = w->preview;
    const struct queue_meta *q = view_queue(p->call->session, w->queue_id);
    char causes[REMOVAL_CAUSES_SIZE], number[64] = "an unknown number of messages", text[4 * QUEUE_NAME_MAX];
    if (q == NULL || (count == 0 && accuracy != UNKNOWN))
        return;
    if (json_array_size(p->items) == API_PAGE_MAX) {
        p->omitted++;
        return;
    }
    if (accuracy != UNKNOWN)
        snprintf(number, sizeof number, "%s%" PRIu64 " message%s", accuracy == EXACT ? "" : "up to ", count,
                 count == 1 ? "" : "s");
    const bool is_default = strcmp(q->vhost, VHOST_DEFAULT) == 0;
    snprintf(text, sizeof text, "This %s %s in queue %s%s%s (%s).", fate_of(w), number, q->name,
             is_default ? "" : " of vhost ", is_default ? "" : q->vhost,
             removal_causes_text(w->causes, causes));
    json_array_append_new(p->items,
                          json_pack("{so so so* sb so}", "vhost", value_of_text(q->vhost), "queue",
                                    value_of_text(q->name), "count",
                                    accuracy != UNKNOWN ? json_integer((json_int_t)count) : NULL,
                                    "is_upper_limit", accuracy == UPPER_LIMIT, "text", value_of_text(text)));
}

/* `certain` messages would be removed immediately, and `possible` further ones may be. */
static void report_counts(struct worker *w, uint64_t certain, uint64_t possible)
{
    const struct queue_stats *s = &w->stats;
    const uint64_t unsettled = s->ready + s->in_flight + s->delayed;
    const uint64_t letters = (w->causes & CAUSE_DEAD_LETTER) != 0 ? s->moving : 0;
    if ((w->causes & (CAUSE_EXPIRES | CAUSE_HOLD)) != 0)
        possible = unsettled;
    const uint64_t count = min_u64(certain + possible, max_u64(unsettled, certain)) + letters;
    report(w, count, count > certain ? UPPER_LIMIT : EXACT);
}

/* Reports what the queue's figures alone allow. */
static void report_unlisted(struct worker *w)
{
    const struct queue_stats *s = &w->stats;
    const uint64_t excess = (w->causes & CAUSE_MAX_LENGTH) != 0 ? w->excess : 0;
    const uint64_t possible =
        ((w->causes & (CAUSE_TTL | CAUSE_MAX_BYTES | CAUSE_MAX_AGE)) != 0 ? s->ready - excess : 0) +
        ((w->causes & CAUSE_MAX_ATTEMPTS) != 0 ? s->attempted : 0);
    if (s->is_estimate)
        report_counts(w, 0, excess + possible);
    else
        report_counts(w, excess, possible);
}

static void close_preview(struct preview *p)
{
    for (size_t i = 0; i < p->policy_count; i++)
        pattern_destroy(p->policies[i].pattern);
    for (size_t i = 0; i < WORKERS; i++)
        bytes_close(&p->workers[i].sizes);
    bytes_close(&p->queue_ids);
}

/* ---- examining a queue ---- */

static void examine_next(struct env_task *task);

static void end_examination(struct worker *w)
{
    env_defer(w->preview->call->service->env, &w->task, examine_next);
}

/* The length limits keep the newest messages of a log. */
static void end_log(struct worker *w)
{
    const struct queue_settings *s = &w->after;
    const uint64_t *sizes = (const uint64_t *)w->sizes.data;
    size_t left = w->sizes.size / sizeof *sizes;
    for (uint64_t kept = 0, bytes = 0; left > 0; left--, kept++) {
        bytes += sizes[left - 1];
        /* QUEUE_NO_LIMIT becomes the highest number. */
        if (s->overflow == OVERFLOW_DROP_HEAD &&
            (kept >= (uint64_t)s->max_length || bytes > (uint64_t)s->max_bytes))
            break;
    }
    w->certain += left;
    w->sizes.size = 0;
}

static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    struct worker *w = req->data;
    struct message_facts facts;
    const int64_t log = 2 * (int64_t)m->ref.partition + (m->ref.offset >= INBOX_FIRST_OFFSET);
    if (log != w->log)
        end_log(w);
    w->log = log;
    message_facts_of(&m->record, &facts);
    w->preview->listed_bytes += MESSAGE_COST_BYTES + facts.body_size;
    const int64_t since_ms =
        max_i64(service_time_of(w->preview->call->service, facts.timestamp_ms), facts.due_ms);
    if (m->state == MESSAGE_READY && (w->causes & CAUSE_TTL) != 0 && since_ms > 0 &&
        service_time_ms(w->preview->call->service) - since_ms >= w->after.ttl_ms) {
        w->certain++;
        return;
    }
    w->exhausted += (w->causes & CAUSE_MAX_ATTEMPTS) != 0 && m->state != MESSAGE_MOVING &&
                    m->failures >= w->after.max_attempts;
    if (m->state == MESSAGE_READY)
        bytes_append(&w->sizes, &(uint64_t){facts.body_size}, sizeof(uint64_t));
}

static void list_from(struct worker *w, struct scan_cursor cursor);

static void on_listed(struct inspect_req *req, int status)
{
    struct worker *w = req->data;
    if (status == 0 && !req->is_complete) {
        list_from(w, req->cursor);
        return;
    }
    end_log(w);
    if (status == 0)
        report_counts(w, w->certain, w->exhausted);
    else /* For example, the user may not read the queue. */
        report_unlisted(w);
    end_examination(w);
}

static void list_from(struct worker *w, struct scan_cursor cursor)
{
    if (is_overdue(w->preview) || w->preview->listed_bytes >= LISTED_BYTES_MAX) {
        report_unlisted(w);
        end_examination(w);
        return;
    }
    w->req = (struct inspect_req){.data = w, .timeout_ms = EXAMINATION_MS};
    queue_scan(w->preview->call->session, &w->req, w->queue_id,
               &(struct scan){SCAN_LIST, cursor, .max_messages = API_PAGE_MAX, .each = on_message},
               on_listed);
}

static void on_described(struct inspect_req *req, int status)
{
    struct worker *w = req->data;
    if (status != 0) {
        report(w, 0, UNKNOWN);
        end_examination(w);
        return;
    }
    const struct queue_meta *q = view_queue(w->preview->call->session, w->queue_id);
    w->stats = req->stats;
    w->excess = w->certain = w->exhausted = w->sizes.size = 0;
    for (uint32_t i = 0; (w->causes & CAUSE_MAX_LENGTH) != 0 && i < req->partition_count; i++)
        w->excess +=
            req->partitions[i].ready - min_u64(req->partitions[i].ready, (uint64_t)w->after.max_length);
    w->stats.is_estimate |= q != NULL && q->inbox != NULL; /* An inbox has its own limit. */
    if (w->stats.attempted == 0)
        w->causes &= ~(unsigned)CAUSE_MAX_ATTEMPTS;
    if (w->stats.consumers > 0)
        w->causes &= ~(unsigned)CAUSE_EXPIRES;
    if (w->stats.moving == 0)
        w->causes &= ~(unsigned)CAUSE_DEAD_LETTER;
    if ((w->causes & NEEDS_LIST) != 0 && !w->after.is_stream && w->stats.ready + w->stats.attempted > 0) {
        list_from(w, (struct scan_cursor){0});
        return;
    }
    report_unlisted(w);
    end_examination(w);
}

static void on_turn(struct pace *pace)
{
    examine_next(&container_of(pace, struct worker, pace)->task);
}

static void examine_next(struct env_task *task)
{
    struct worker *w = container_of(task, struct worker, task);
    struct preview *p = w->preview;
    const size_t count = p->queue_ids.size / sizeof(uint64_t);
    while (p->next_queue < count && !is_overdue(p)) {
        if (!pace_spend(p->call->service->env, &w->pace, w->unpaid_cost, on_turn))
            return;
        w->queue_id = ((const uint64_t *)p->queue_ids.data)[p->next_queue++];
        const struct queue_meta *q = view_queue(p->call->session, w->queue_id);
        w->unpaid_cost = STEP_COST * (q != NULL ? derive(w, q) : 1);
        if (q != NULL && w->causes != 0) {
            w->req = (struct inspect_req){.data = w, .timeout_ms = EXAMINATION_MS};
            queue_describe(p->call->session, &w->req, w->queue_id, false, on_described);
            return;
        }
    }
    if (--p->running > 0)
        return;
    close_preview(p);
    api_respond(p->call, json_pack("{sO sI sO sI}", "items", p->items, "unknown_queues",
                                   p->omitted + (json_int_t)(count - p->next_queue), "retry_changes",
                                   p->summaries, "further_retry_changes", p->omitted_summaries));
}

/* ---- the operation ---- */

static const char *vhost_of(const json_t *change)
{
    return is(change, "vhost", "") ? VHOST_DEFAULT : member_text(change, "vhost");
}

static int read_changes(struct preview *p, struct error *error)
{
    json_t *changes = json_object_get(p->call->arguments, "changes"), *c;
    const struct queue_meta *q;
    for (size_t i = 0; (c = json_array_get(changes, i)) != NULL; i++) {
        if (is(c, "kind", "queue") && is(c, "action", "change"))
            continue;
        if (!view_shows_policies(p->call->session, vhost_of(c)))
            return error_set(
                error, ERR_CLUSTER_DENIED,
                "the preview of a policy needs the right to monitor the cluster, or all queues of the "
                "virtual host");
        if ((!is(c, "kind", "policy") && !is(c, "kind", "operator-policy")) ||
            (!is(c, "action", "create") && !is(c, "action", "change") && !is(c, "action", "delete")))
            return error_set(
                error, ERR_INVALID_ARGUMENT,
                "each item must change a queue, or create, change or delete a policy or an operator-policy");
        change_policy(p, vhost_of(c), c);
    }
    for (size_t i = 0; (c = json_array_get(changes, i)) != NULL; i++) {
        if (!is(c, "kind", "queue"))
            continue;
        if (!view_queue_by_name(p->call->session, vhost_of(c), member_text(c, "name"), &q))
            return error_set(error, ERR_QUEUE_DENIED,
                             "the preview needs the right to describe queue '%.200s'",
                             member_text(c, "name"));
        if (q == NULL)
            continue;
        json_t *key = id_key(q->id);
        if (json_object_get(p->vhosts, q->vhost) == NULL &&
            json_object_get(p->changes, json_string_value(key)) == NULL)
            add_queue(p, q);
        json_object_set(p->changes, json_string_value(key), json_object_get(c, "settings"));
        json_decref(key);
    }

    if (parse_policies(p, error))
        return 0;
    error->code = ERR_INVALID_CONFIG; /* Also for an invalid pattern. */
    return error->code;
}

static void preview_removals(struct api_call *call)
{
    struct error error;
    struct preview *p = api_allocate(call, sizeof(*p));
    p->call = call;
    p->changes = api_keep(call, json_object());
    p->vhosts = api_keep(call, json_object());
    p->items = api_keep(call, json_array());
    p->summaries = api_keep(call, json_array());
    p->deadline_ms = env_now_ms(call->service->env) + PREVIEW_MS;
    int rc = read_changes(p, &error);
    if (rc != 0) {
        close_preview(p);
        api_fail(call, rc, error_describe(&error));
        return;
    }
    for (; p->running < WORKERS; p->running++) {
        p->workers[p->running].preview = p;
        p->workers[p->running].pace.owner = turn_owner_of(call->session->account);
        end_examination(&p->workers[p->running]);
    }
}

static const struct field change_fields[] = {
    STRING("action", REQUIRED, "change, or for a policy also create, which replaces it, or delete."),
    STRING("kind", REQUIRED, "queue, policy or operator-policy."),
    VHOST_PARAMETER,
    STRING_IN("name", REQUIRED, 1, QUEUE_NAME_MAX, "The name of the queue or the policy."),
    MAP("settings", OPTIONAL,
        "The new values; null resets one. A policy also has pattern, priority and apply-to here."),
    NAMED("PlannedChange")};
static const struct field removal_fields[] = {
    STRING("vhost", REQUIRED, "The virtual host."),
    STRING("queue", REQUIRED, "The queue's name."),
    INTEGER("count", OPTIONAL, "The messages that it would drop or make dead letters. Absent if unknown."),
    BOOLEAN("is_upper_limit", REQUIRED, "True if they may be fewer."),
    STRING("text", REQUIRED, "A sentence with the count, the messages' fate and the settings that cause it."),
    NAMED("RemovalPreview")};
static const struct field summary_fields[] = {
    STRING("vhost", REQUIRED, "The virtual host."), STRING("queue", REQUIRED, "The queue's name."),
    STRING("on_failure", REQUIRED, "What would happen to a failing message."), NAMED("RetryChange")};

const struct api_operation preview_operations[] = {
    {"previewRemovals", "POST", "/v1/removal-previews",
     "Count the messages that changes of queues and policies would remove",
     "describe on each queue; for a policy, monitor on the cluster or on all queues of the virtual host",
     .body = (const struct field[]){OBJECT("changes", REQUIRED | LIST, change_fields, "The changes."), {0}},
     .result =
         (const struct field[]){OBJECT("items", REQUIRED | LIST, removal_fields,
                                       "The first 1,000 queues that would lose messages."),
                                INTEGER("unknown_queues", REQUIRED, "The further queues that may lose some."),
                                OBJECT("retry_changes", REQUIRED | LIST, summary_fields,
                                       "The first 20 queues whose retries the policies would change."),
                                INTEGER("further_retry_changes", REQUIRED, "The number of the others."),
                                {0}},
     .is_read = true, .run = preview_removals},
    {0},
};
