/* The batches, queues and passes of a cutover; see mover.h. */
#include "client/cli/migrate/rabbitmq/mover.h"

#include "client/cli/migrate/rabbitmq/content.h"
#include "client/cli/migrate/rabbitmq/convert.h"
#include "client/cli/migrate/rabbitmq/guard.h"
#include "client/cli/migrate/report.h"
#include "client/cli/util/interrupt.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>

enum {
    BATCH_MAX = 1000,
    /* Dead letters and publishers refill queues, so the queues are visited until nothing moves, or this
       often. */
    PASSES_MAX = 5,
    IDLE_MS = 2000, /* A batch ends when RabbitMQ has delivered nothing for this long. */
    DELIVERY_TIMEOUTS = 3,
    RENEWALS_PER_EXPIRY = 4,
};

#define NOT_ACCEPTED "a risk is not accepted"

/* A message of the batch. The library's thread writes the result. */
struct slot {
    uint64_t tag;
    int64_t stream_offset;
    bool is_discarded;
    int status;
    char reason[256];
};

struct mover {
    const struct rabbit_survey *survey;
    const struct rabbit_address *address;
    struct migration *m;
    struct cutover_journal *journal;
    const char *vhost;
    struct rabbit_connection source;
    struct cli_target target; /* The migration's, with this virtual host. */
    struct flotilla_client *client;
    struct flotilla_sender *sender;
    struct converter converter;
    json_t *outcomes;
    int target_error;    /* The library error that has ended the cutover. The session explains it. */
    int64_t moved_total; /* In this run. */

    /* The current queue. */
    const json_t *queue;
    const char *name;
    char key[QUEUE_KEY_SIZE];
    json_t *outcome;
    struct queue_progress progress;
    int64_t held; /* The messages that stay in the source. They are unacknowledged until the queue is done. */
    int64_t first_offset; /* The first offset that a stream has delivered, or -1. */
    int64_t end_offset;   /* Where a stream ended when its copy began, or INT64_MAX unless it has grown. */
    /* The capacity that the target queue is known to have left. Negative once it is used up. */
    int64_t free_messages, free_bytes;
    int64_t checked;    /* The messages that are left in the window of a quorum queue (content.h). */
    bool splits_window; /* The latest batch was only a part of that window. */
    bool is_stopped;
    bool has_unknown; /* A message may have been stored without a confirmation. */

    struct slot slots[BATCH_MAX];
    size_t count;
};

/* ---- failures. These functions return false. ---- */

__attribute__((format(printf, 2, 3))) static bool note_problem(struct mover *v, const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    if (cli_member(v->outcome, "problem") == NULL)
        json_object_set_new(v->outcome, "problem", cli_json_text(text));
    return false;
}

static bool source_failed(struct mover *v)
{
    v->is_stopped = true;
    return note_problem(v, "%s", v->source.error);
}

/* Returns true if `rc` is 0. */
static bool check_target(struct mover *v, int rc)
{
    if (rc == 0)
        return true;
    v->target_error = rc;
    v->is_stopped = true;
    return note_problem(v, "%s", v->m->target.error.message);
}

static bool save(struct mover *v)
{
    return v->target_error == 0 && check_target(v, cutover_journal_put(v->journal, v->key, &v->progress));
}

/* ---- target queues with `expires`. Publishing does not restart their timers. ---- */

static void plan_renewal(struct mover *v, const json_t *target_queue)
{
    const char *expires = cli_member_text(target_queue, "effective_settings.expires");
    int64_t expires_ms;
    if (units_parse_duration(expires, &expires_ms))
        json_object_set_new(v->outcome, "renewal",
                            json_pack("{ss ss ss sI}", "vhost", v->vhost, "queue", v->name, "expires",
                                      expires, "period_ms", (json_int_t)(expires_ms / RENEWALS_PER_EXPIRY)));
}

int renew_targets(struct migration *m, json_t *outcomes, bool renews_all)
{
    const char *key;
    json_t *outcome;
    int64_t now_ms = (int64_t)(cli_now_ns() / NS_PER_MS);
    json_object_foreach (outcomes, key, outcome) {
        json_t *renewal = json_object_get(outcome, "renewal");
        if (renewal == NULL || (!renews_all && now_ms < cli_member_integer(renewal, "due_ms")))
            continue;
        int rc = target_call(&m->target, "getQueue",
                             json_pack("{sO sO sb}", "vhost", cli_member(renewal, "vhost"), "queue",
                                       cli_member(renewal, "queue"), "renew", true),
                             false, NULL);
        json_object_set_new(renewal, "due_ms",
                            json_integer(now_ms + cli_member_integer(renewal, "period_ms")));
        if (rc == ERR_UNKNOWN_QUEUE) {
            json_object_set_new(outcome, "problem", json_string("the target's queue has expired"));
            json_object_set_new(outcome, "has_expired", json_true());
            json_object_del(outcome, "renewal");
        } else if (rc != 0) {
            return rc;
        }
    }
    return 0;
}

/* Returns false if the current queue must not be filled. */
static bool renew(struct mover *v)
{
    if (v->target_error == 0)
        check_target(v, renew_targets(v->m, v->outcomes, false));
    v->is_stopped |= cli_member_is_true(v->outcome, "has_expired");
    return !v->is_stopped;
}

/* ---- one batch ---- */

static void on_confirmed(void *data, const struct flotilla_confirmation *confirmation)
{
    struct slot *slot = confirmation->opaque;
    (void)data;
    slot->status = confirmation->status;
    if (slot->status != 0)
        snprintf(slot->reason, sizeof(slot->reason), "%s", confirmation->message);
}

/* Returns true for an error that is no obstacle to the following messages. */
static bool concerns_one_message(int status)
{
    return status == ERR_TOO_LARGE || status == ERR_INVALID_ARGUMENT || status == ERR_CONTRACT_VIOLATED;
}

static int64_t next_offset(const struct mover *v)
{
    return v->count > 0 ? v->slots[v->count - 1].stream_offset + 1 : v->progress.next_offset;
}

/* Sends the converted message. If a length limit may reject it, this awaits the result, because a later
 * message that is smaller or finds new space would take its position. Returns the error that is known so far.
 */
static int send_converted(struct mover *v, struct slot *slot)
{
    const struct flotilla_outgoing *message = &v->converter.message;
    char error[sizeof(slot->reason)];
    int rc = flotilla_send_async(v->sender, v->name, message, slot, error, sizeof(error));
    if (rc != 0) {
        on_confirmed(NULL, &(struct flotilla_confirmation){rc, error, 0, slot});
        return rc;
    }
    v->free_messages--;
    v->free_bytes -= (int64_t)message->body_size;
    if (v->free_messages >= 0 && v->free_bytes >= 0)
        return 0;
    flotilla_sender_flush(v->sender, -1, NULL, 0);
    return slot->status;
}

/* Returns false if the converted message has a risk that is not accepted. The check in advance finds most,
 * but it cannot read RabbitMQ 3, every queue, or what arrives later. */
static bool may_move(struct mover *v, enum delivery_origin origin)
{
    const struct converter *c = &v->converter;
    char title[QUEUE_KEY_SIZE];
    if (c->has_reserved_header && !content_report_reserved_headers(v->m, v->queue))
        return false;
    if (c->is_from_amqp1 && !content_report_loss(v->m, v->queue, CONTENT_BODY))
        return false;
    if (origin == FROM_STREAM)
        return rabbit_report_times(v->m, v->queue) &&
               (c->stream_offset < v->progress.moved + v->progress.skipped + (int64_t)v->count ||
                rabbit_report_offsets(v->m, v->queue));
    if (origin == FROM_QUORUM && v->source.delivery.is_redelivered && !rabbit_is_version_4(v->survey) &&
        !rabbit_report_attempts(v->m, v->queue))
        return false;
    return !c->has_ttl || migrate_accepts(v->m, "queue", queue_title(v->queue, title), CONTENT_UNREAD) ||
           rabbit_report_ttl(v->m, v->queue);
}

/* Adds the latest delivery to the batch. Returns false if no further message may be sent. */
static bool send_delivery(struct mover *v, enum delivery_origin origin)
{
    struct converter *c = &v->converter;
    enum conversion_result result = converter_run(c, &v->source.delivery, origin, cli_wall_ms());
    int64_t expected = next_offset(v);
    if (v->source.delivery.is_watched) {
        v->end_offset = min_i64(v->end_offset, c->stream_offset >= 0 ? c->stream_offset : INT64_MAX);
        return true;
    }
    if (c->stream_offset >= 0 && c->stream_offset < expected)
        return true; /* The previous consumer has delivered it too. */
    if (v->first_offset < 0)
        v->first_offset = c->stream_offset;
    struct slot *slot = &v->slots[v->count++];
    *slot = (struct slot){v->source.delivery.tag, c->stream_offset >= 0 ? c->stream_offset : expected,
                          .is_discarded = result == CONVERSION_DISCARDED};
    if (result == CONVERSION_REJECTED)
        on_confirmed(NULL, &(struct flotilla_confirmation){ERR_INVALID_ARGUMENT, c->reason, 0, slot});
    if (result == CONVERTED && !may_move(v, origin)) {
        on_confirmed(NULL, &(struct flotilla_confirmation){ERR_INVALID_CONFIG, NOT_ACCEPTED, 0, slot});
        return false;
    }
    int rc = result == CONVERTED ? send_converted(v, slot) : 0;
    return rc == 0 || concerns_one_message(rc);
}

/* Cancelling a consumer would delete an auto-delete queue, so such a queue is read without one. */
static bool take_by_get(struct mover *v, size_t wanted)
{
    int got = 0;
    while (v->count < wanted && (got = rabbit_get(&v->source, v->name)) > 0 && send_delivery(v, FROM_CLASSIC))
        continue;
    return got >= 0;
}

/* Only a stream's batch ends early: the other queues would count what the consumer returns as delivered. */
static bool wants_more(const struct mover *v, enum delivery_origin origin, size_t wanted)
{
    return v->count < wanted &&
           (origin != FROM_STREAM || (next_offset(v) < v->end_offset && interrupt_count() == 0));
}

/* The consumer ends before the acknowledgements, so RabbitMQ delivers nothing that would have to be returned.
 */
static bool take_by_consumer(struct mover *v, const char *from, enum delivery_origin origin, size_t wanted,
                             int64_t idle_ms)
{
    struct rabbit_connection *c = &v->source;
    if (!rabbit_consume(c, from, (uint16_t)wanted, origin == FROM_STREAM ? v->progress.next_offset : -1))
        return false;
    int got = 0;
    while (wants_more(v, origin, wanted) && (got = rabbit_next(c, idle_ms)) > 0 && send_delivery(v, origin))
        continue;
    if (got < 0 || !rabbit_cancel(c))
        return false;
    if (got == 0)
        while (wants_more(v, origin, wanted) && (got = rabbit_next(c, 0)) > 0 && send_delivery(v, origin))
            continue;
    return got >= 0;
}

/* Counts the results. Returns the number of leading messages that need not stay in the source. */
static size_t evaluate(struct mover *v, bool is_stream)
{
    size_t leading = v->held == 0 ? v->count : 0;
    for (size_t i = 0; i < v->count; i++) {
        const struct slot *slot = &v->slots[i];
        if (slot->status != 0) {
            note_problem(v, "%s", slot->reason[0] != 0 ? slot->reason : flotilla_error_text(slot->status));
            leading = min_size(leading, i);
            v->held += !is_stream;
            v->is_stopped |= !concerns_one_message(slot->status);
            v->has_unknown |= error_class_of(slot->status) == ERROR_OUTCOME_UNKNOWN;
        }
        bool is_moved = slot->status == 0 && !slot->is_discarded;
        v->progress.reordered += is_moved && (is_stream ? v->is_stopped : v->held > 0);
        if (is_stream && v->is_stopped) { /* The next run sends the rest of the batch again. */
            v->has_unknown |= slot->status == 0;
            continue;
        }
        v->progress.moved += is_moved;
        v->moved_total += is_moved;
        if (is_stream) {
            v->progress.next_offset = slot->stream_offset + 1;
            v->progress.skipped += !is_moved;
        }
    }
    return is_stream ? v->count : leading;
}

static bool acknowledge(struct mover *v, size_t leading)
{
    bool is_ok = leading == 0 || rabbit_ack(&v->source, v->slots[leading - 1].tag, true);
    for (size_t i = leading; is_ok && i < v->count; i++)
        if (v->slots[i].status == 0)
            is_ok = rabbit_ack(&v->source, v->slots[i].tag, false);
    return is_ok && rabbit_commit(&v->source);
}

static uint64_t batches_repeated(const struct mover *v)
{
    const struct flotilla_statistics *statistics;
    if (flotilla_client_statistics(v->client, &statistics, NULL, 0) != 0)
        abort(); /* It fails only without memory. */
    uint64_t count = statistics->batches_repeated;
    flotilla_result_free(statistics);
    return count;
}

/* Moves up to `wanted` messages from the queue or from its rescue queue. Returns how many it has taken. */
static size_t move_batch(struct mover *v, const char *from, enum delivery_origin origin, size_t wanted,
                         int64_t idle_ms)
{
    char title[QUEUE_KEY_SIZE];
    v->count = 0;
    if (!renew(v))
        return 0;
    if (v->progress.unsure < (int64_t)wanted) {
        v->progress.unsure = (int64_t)wanted;
        if (!save(v))
            return 0;
    }
    uint64_t repeated = batches_repeated(v);
    bool is_taken = origin == FROM_CLASSIC && cli_member_is_true(v->queue, "auto_delete")
                        ? take_by_get(v, wanted)
                        : take_by_consumer(v, from, origin, wanted, idle_ms);
    flotilla_sender_flush(v->sender, -1, NULL, 0);
    size_t leading = evaluate(v, origin == FROM_STREAM);
    /* After a lost connection, the library has sent the unconfirmed messages again. */
    v->progress.duplicates += (int64_t)((batches_repeated(v) - repeated) * v->count);
    bool is_saved = v->count == 0 || save(v);
    if (!is_taken || (v->count > 0 && !acknowledge(v, leading))) {
        source_failed(v);
        v->has_unknown |= v->count > 0;
    }
    v->is_stopped |= !is_saved || v->held >= BATCH_MAX || interrupt_count() > 0;
    migrate_progress(v->m, "%" PRId64 " messages moved; at queue %s", v->moved_total,
                     queue_title(v->queue, title));
    return v->count;
}

/* ---- one queue ---- */

/* Returns how many messages of a quorum queue may move next. */
static int64_t check_window(struct mover *v)
{
    const size_t earlier = migrate_open_risks(v->m);
    if (v->checked <= 0 &&
        (v->checked = content_inspect_window(v->survey, v->address, &v->source, v->queue)) < 0)
        source_failed(v);
    if (migrate_open_risks(v->m) > earlier) {
        note_problem(v, NOT_ACCEPTED);
        v->is_stopped = true;
    }
    return v->is_stopped ? 0 : v->checked;
}

/* Moves the messages that are ready now. Later ones wait for the next pass, so that no publisher can detain
 * it. */
static void drain(struct mover *v, const char *from, enum delivery_origin origin)
{
    int64_t left = 0, consumers;
    if (!v->is_stopped && !rabbit_count(&v->source, from, &left, &consumers))
        source_failed(v);
    while (left > 0 && !v->is_stopped) {
        int64_t wanted = min_i64(origin == FROM_QUORUM ? check_window(v) : left, BATCH_MAX);
        size_t taken = wanted > 0 ? move_batch(v, from, origin, (size_t)min_i64(wanted, left), IDLE_MS) : 0;
        v->splits_window = origin == FROM_QUORUM && min_i64(v->checked, left) > wanted;
        v->checked -= (int64_t)taken;
        left = taken > 0 ? left - (int64_t)taken : 0;
    }
}

/* Drains a quorum queue, and records what a failure meanwhile can do to the messages that stay. */
static void drain_quorum(struct mover *v)
{
    v->progress.own_attempts += 2; /* One for the check of a window, and one for its move. */
    v->progress.partial_reads++;
    v->splits_window = false;
    if (save(v))
        drain(v, v->name, FROM_QUORUM);
    if (!v->source.is_lost && v->checked >= 0 && !(v->held > 0 && v->splits_window))
        v->progress.partial_reads--;
    /* The messages that arrived during the pass stay, and the check of the last window has read some once. */
    if (!v->is_stopped && v->held == 0)
        v->progress.own_attempts = v->checked > 0;
}

/* AMQP does not signal the end of a stream. It is reached when nothing arrives, and the wait is longer while
 * the management API counts more offsets than were read. A publisher would prevent that pause, so the first
 * message that arrives after the start marks the end too. */
static void copy_stream(struct mover *v)
{
    v->end_offset = INT64_MAX;
    if (!rabbit_watch(&v->source, v->name))
        source_failed(v);
    for (bool is_last = false; !v->is_stopped;) {
        int64_t idle_ms = is_last ? DELIVERY_TIMEOUTS * v->target.timeout_ms : IDLE_MS;
        size_t taken = move_batch(v, v->name, FROM_STREAM, BATCH_MAX, idle_ms);
        bool seems_complete =
            v->progress.next_offset - max_i64(v->first_offset, 0) >=
                cli_member_integer(v->queue, "messages") ||
            v->progress.moved + v->progress.skipped >= cli_member_integer(v->queue, "messages");
        if (v->progress.next_offset >= v->end_offset || (taken < BATCH_MAX && (seems_complete || is_last)))
            break;
        is_last = taken == 0;
    }
    if (v->end_offset != INT64_MAX)
        note_problem(v, "a client still publishes to the source");
}

/* Sets the target's `overflow`, or resets it for "default". */
static bool set_overflow(struct mover *v, const char *value)
{
    json_t *setting = strcmp(value, "default") == 0 ? json_null() : json_string(value);
    return check_target(v, target_call(&v->m->target, "alterQueue",
                                       json_pack("{ss ss sb s{so}}", "vhost", v->vhost, "queue", v->name,
                                                 "literal", true, "settings", "overflow", setting),
                                       false, NULL));
}

static int get_target(struct mover *v, json_t **queue)
{
    return target_call(&v->m->target, "getQueue", json_pack("{ss ss}", "vhost", v->vhost, "queue", v->name),
                       false, queue);
}

static bool is_setting(const json_t *queue, const char *name, const char *value)
{
    return strcmp(cli_member_text(cli_member(queue, "effective_settings"), name), value) == 0;
}

/* Returns the value of a limit, INT64_MAX if there is none, or -1 if it is unknown. */
static int64_t limit_of(const json_t *queue, const char *name)
{
    int64_t limit;
    if (is_setting(queue, name, "none") || is_setting(queue, "stream", "true"))
        return INT64_MAX;
    return units_parse_size(cli_member_text(cli_member(queue, "effective_settings"), name), &limit) ? limit
                                                                                                    : -1;
}

/* The target reports no size of its messages, so its free bytes are known only while it is empty. */
static void measure_free_space(struct mover *v, const json_t *queue)
{
    int64_t ready = cli_member_integer(queue, "ready"), max_bytes = limit_of(queue, "max-bytes"),
            max_length = limit_of(queue, "max-length");
    int64_t stored = ready + max_i64(cli_member_integer(queue, "in_flight"), 0) +
                     max_i64(cli_member_integer(queue, "delayed"), 0);
    v->free_messages = max_length == INT64_MAX ? max_length : ready >= 0 ? max_length - stored : -1;
    v->free_bytes = max_bytes == INT64_MAX || (ready == 0 && stored == 0) ? max_bytes : -1;
}

/* Makes sure that the target queue keeps every message that it confirms: while it is being filled, a length
 * limit rejects messages instead of dropping older ones. */
static bool prepare_target(struct mover *v, bool may_alter)
{
    json_t *queue;
    int rc = get_target(v, &queue);
    if (rc == ERR_UNKNOWN_QUEUE || rc == ERR_UNKNOWN_VHOST)
        return note_problem(v, "the target has no such queue");
    if (!check_target(v, rc))
        return false;
    bool is_stream = is_setting(queue, "stream", "true"),
         expires_all = is_setting(queue, "ttl", "0s") || is_setting(queue, "ttl", "0ms");
    bool drops = !is_stream && !is_setting(queue, "overflow", "reject-publish") &&
                 (!is_setting(queue, "max-length", "none") || !is_setting(queue, "max-bytes", "none"));
    const char *own = cli_member_text(queue, "settings.overflow");
    if (drops && may_alter && v->progress.overflow[0] == 0)
        snprintf(v->progress.overflow, sizeof(v->progress.overflow), "%s", own[0] != 0 ? own : "default");
    plan_renewal(v, queue);
    measure_free_space(v, queue);
    json_decref(queue);
    if (expires_all)
        return note_problem(v, "the target's ttl of 0 would drop the messages");
    if (drops && !may_alter)
        return note_problem(v,
                            "a policy of the target sets overflow, so its length limit could drop messages");
    return !drops || (save(v) && set_overflow(v, "reject-publish") && prepare_target(v, false));
}

/* Stores the source's counts in the outcome, and returns the ready messages or -1. */
static int64_t count_source(struct mover *v, const char *rescue)
{
    int64_t ready, consumers, rescued = 0, ignored;
    if (!rabbit_count(&v->source, v->name, &ready, &consumers) ||
        (rescue != NULL && !rabbit_count(&v->source, rescue, &rescued, &ignored))) {
        source_failed(v);
        return -1;
    }
    json_object_set_new(v->outcome, "ready", json_integer(ready + rescued));
    json_object_set_new(v->outcome, "consumers", json_integer(consumers));
    return ready + rescued;
}

static void move_messages(struct mover *v)
{
    char name[GUARD_NAME_SIZE];
    const char *rescue = guard_kind(v->survey, v->queue) == GUARD_RESCUES ? guard_name(v->queue, name) : NULL;
    if (!guard_raise(v->survey, &v->source, v->queue)) {
        source_failed(v);
        return;
    }
    if (rescue != NULL)
        drain(v, rescue, FROM_RESCUE);
    if (queue_has_type(v->queue, "quorum"))
        drain_quorum(v);
    else
        drain(v, v->name, FROM_CLASSIC);
    if (!rabbit_reset(&v->source)) {
        source_failed(v);
        v->has_unknown = true;
        return;
    }
    /* Returned messages reach the rescue queue a little later, so the guard stays with them. */
    bool is_complete = cli_member(v->outcome, "problem") == NULL;
    if (count_source(v, rescue) >= 0 && is_complete && !guard_remove(v->survey, &v->source, v->queue))
        source_failed(v);
}

/* The messages of an earlier run must last until the end of this one too. */
static void renew_earlier_target(struct mover *v)
{
    json_t *queue;
    int rc = get_target(v, &queue);
    if (rc == ERR_UNKNOWN_QUEUE || rc == ERR_UNKNOWN_VHOST || !check_target(v, rc))
        return;
    plan_renewal(v, queue);
    json_decref(queue);
    renew(v);
}

static void move_queue(struct mover *v)
{
    bool is_first_visit = json_object_size(v->outcome) == 0;
    v->progress = cutover_journal_get(v->journal, v->key);
    v->held = 0;
    v->checked = is_first_visit ? cli_member_integer(v->queue, "checked") : 0;
    v->first_offset = -1;
    v->is_stopped = v->has_unknown = false;
    bool is_stream = queue_has_type(v->queue, "stream");
    bool is_unfinished = v->progress.unsure > 0 || v->progress.overflow[0] != 0 ||
                         (queue_has_type(v->queue, "quorum") && guard_is_left(v->survey, v->queue));
    if (!is_stream && count_source(v, NULL) <= 0 && !is_unfinished) {
        if (is_first_visit && v->progress.moved > 0)
            renew_earlier_target(v);
        return;
    }
    v->progress.duplicates += v->progress.unsure;
    v->progress.unsure = 0;
    if (!v->is_stopped && prepare_target(v, true))
        (is_stream ? copy_stream : move_messages)(v);
    if (is_stream && !v->is_stopped && cli_member(v->outcome, "problem") == NULL)
        json_object_set_new(v->outcome, "ready", json_integer(0));
    if (v->progress.overflow[0] != 0 && v->target_error == 0 && set_overflow(v, v->progress.overflow))
        v->progress.overflow[0] = 0;
    if (!v->has_unknown)
        v->progress.unsure = 0;
    save(v);
}

/* ---- the virtual host ---- */

static bool must_end(const struct mover *v)
{
    return v->target_error != 0 || v->source.is_lost || interrupt_count() > 0;
}

/* Visits the streams, or the other queues. One that had a problem is not tried again. */
static void run_pass(struct mover *v, bool of_streams)
{
    for (size_t i = 0; !must_end(v) && (v->queue = json_array_get(v->survey->queues, i)) != NULL; i++) {
        if (strcmp(cli_member_text(v->queue, "vhost"), v->vhost) != 0 || !queue_moves(v->queue) ||
            queue_has_type(v->queue, "stream") != of_streams)
            continue;
        v->name = cli_member_text(v->queue, "name");
        queue_key(v->vhost, v->name, v->key);
        if (json_object_get(v->outcomes, v->key) == NULL)
            json_object_set_new(v->outcomes, v->key, json_object());
        v->outcome = json_object_get(v->outcomes, v->key);
        if (cli_member(v->outcome, "problem") != NULL)
            continue;
        int64_t earlier = v->moved_total - json_integer_value(cli_member(v->outcome, "moved"));
        move_queue(v);
        json_object_set_new(v->outcome, "moved", json_integer(v->moved_total - earlier));
        if (v->is_stopped || of_streams)
            rabbit_reset(&v->source);
    }
}

static bool open_sender(struct mover *v)
{
    char timeout[24], error[256];
    snprintf(timeout, sizeof(timeout), "%" PRId64,
             min_i64(max_i64(DELIVERY_TIMEOUTS * v->target.timeout_ms, 1000), 3600000));
    struct flotilla_options *options = memory_checked(flotilla_options_create());
    if (cli_set(v->m->command, options, "delivery.timeout.ms", timeout) &&
        cli_set(v->m->command, options, "block.ms", timeout))
        v->client = cli_connect(v->m->command, &v->target, options);
    flotilla_options_destroy(options);
    if (v->client != NULL &&
        flotilla_sender_create(&v->sender, v->client, NULL, on_confirmed, NULL, error, sizeof(error)) != 0)
        migrate_fail(v->m, "%s", error);
    return v->sender != NULL;
}

static int run_passes(struct mover *v)
{
    int64_t before = -1;
    for (int pass = 0; pass < PASSES_MAX && v->moved_total > before; pass++) {
        before = v->moved_total;
        run_pass(v, false);
    }
    run_pass(v, true);
    cli_progress_end(&v->m->progress);
    if (v->target_error != 0)
        return cli_failed(v->m->command, &v->m->target.target, v->target_error, v->m->target.error.message);
    if (v->source.is_lost)
        return migrate_fail(v->m, "%s", v->source.error);
    return interrupt_count() > 0 ? CLI_INTERRUPTED : CLI_OK;
}

int move_vhost(const struct rabbit_survey *s, const struct rabbit_address *address,
               struct cutover_journal *journal, const char *vhost, json_t *outcomes)
{
    struct mover *v = memory_zalloc(sizeof(*v));
    v->survey = s;
    v->address = address;
    v->m = s->m;
    v->journal = journal;
    v->outcomes = outcomes;
    v->target = s->m->target.target;
    v->target.vhost = v->vhost = vhost;
    converter_init(&v->converter);
    int status = CLI_FAILED;
    if (!rabbit_open(&v->source, address, &s->m->source, vhost, DELIVERY_TIMEOUTS * v->target.timeout_ms) ||
        !guard_lock_vhost(&v->source))
        migrate_fail(s->m, "vhost %s: %s", vhost, v->source.error);
    else if (open_sender(v))
        status = run_passes(v);
    flotilla_sender_destroy(v->sender);
    flotilla_client_destroy(v->client);
    rabbit_close(&v->source);
    converter_close(&v->converter);
    explicit_bzero(&v->target, sizeof(v->target));
    free(v);
    return status;
}
