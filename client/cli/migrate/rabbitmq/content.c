/* Judges messages in their AMQP 1.0 form; see content.h. The rules follow "Inter-Protocol Property
 * Conversions" in RabbitMQ's documentation. */
#include "client/cli/migrate/rabbitmq/content.h"

#include "client/cli/migrate/rabbitmq/browser.h"
#include "client/cli/migrate/rabbitmq/guard.h"
#include "client/cli/migrate/report.h"
#include "client/cli/util/interrupt.h"
#include "proto/amqp1/frame.h"
#include "proto/queue/message.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>

/* ---- one message ---- */

enum {
    HEADER = 0x70,
    DELIVERY_ANNOTATIONS,
    ANNOTATIONS,
    PROPERTIES,
    APPLICATION_PROPERTIES,
    DATA,
    SEQUENCE,
    VALUE
};
enum { HEADER_TTL_FIELD = 2, FIRST_ACQUIRER_FIELD, CODE_TIMESTAMP = 0x83 };

/* The format codes of the types that AMQP 0-9-1 has too. */
#define STRINGS   "\xa1\xb1"
#define BINARIES  "\xa0\xb0"
#define SYMBOLS   "\xa3\xb3"
#define SCALARS   STRINGS BINARIES "\x41\x42\x43\x50\x51\x52\x54\x55\x56\x60\x61\x70\x71\x72\x81\x82\x83"
#define COMPOUNDS "\x45\xc0\xc1\xd0\xd1"

static const struct {
    const char *name, *kept_types;
} properties[] = {
    {"message-id", STRINGS},   {"user-id", BINARIES},         {"to", ""},
    {"subject", ""},           {"reply-to", STRINGS},         {"correlation-id", STRINGS},
    {"content-type", SYMBOLS}, {"content-encoding", SYMBOLS}, {"absolute-expiry-time", ""},
    {"creation-time", "\x83"}, {"group-id", STRINGS},         {"group-sequence", ""},
    {"reply-to-group-id", ""},
};

static void add_loss(struct message_traits *t, const char *part)
{
    for (size_t i = 0; i < t->loss_count; i++)
        if (strcmp(t->losses[i], part) == 0)
            return;
    t->losses[t->loss_count++] = part;
}

static bool is_kept(const struct amqp1_field *value, const char *types)
{
    if (value->descriptor != 0 || value->name.data != NULL ||
        (value->code == CODE_TIMESTAMP && amqp1_field_number(value) % 1000 != 0))
        return false;
    return value->code == 0 || strchr(types, value->code) != NULL;
}

/* RabbitMQ writes these annotations itself, in the form of each protocol. */
static bool is_brokers(struct amqp_text name)
{
    return amqp_text_is(name, "x-opt-deaths") || amqp_text_is(name, "x-stream-offset") ||
           amqp_text_is(name, "x-opt-rabbitmq-received-time");
}

/* Returns true if all entries survive the conversion. */
static bool examine_map(struct message_traits *t, const struct amqp1_field *map)
{
    struct amqp1_field key, value;
    struct reader r;
    reader_init(&r, map->bytes.data, map->bytes.size);
    while (amqp1_field_read(&r, &key) && amqp1_field_read(&r, &value)) {
        const struct amqp_text name = amqp1_field_text(&key);
        t->has_reserved_header |=
            message_header_is_reserved(&(struct record_header){.key = name.data, .key_size = name.size});
        const bool is_extension = name.size >= 2 && memcmp(name.data, "x-", 2) == 0;
        if (name.size > AMQP_SHORT_STRING_MAX ||
            !(map->descriptor == ANNOTATIONS
                  ? is_brokers(name) || (is_extension && is_kept(&value, SCALARS COMPOUNDS))
                  : is_kept(&value, SCALARS)))
            return false;
    }
    return true;
}

static void examine_properties(struct message_traits *t, const struct amqp1_field *list)
{
    struct amqp1_field fields[CLI_COUNT(properties)];
    amqp1_field_split(list, fields, CLI_COUNT(fields));
    for (size_t i = 0; i < CLI_COUNT(fields); i++)
        if (!is_kept(&fields[i], properties[i].kept_types) || fields[i].bytes.size > AMQP_SHORT_STRING_MAX)
            add_loss(t, properties[i].name);
}

void content_examine(struct message_traits *t, const void *message, size_t size)
{
    struct amqp1_field section, annotations = {0}, header[FIRST_ACQUIRER_FIELD + 1] = {0};
    struct reader r;
    size_t body_count = 0;
    for (reader_init(&r, message, size); reader_left(&r) > 0 && !r.failed;) {
        const bool is_valid = amqp1_field_read(&r, &section);
        const uint64_t kind = is_valid ? section.descriptor : 0;
        annotations = kind == ANNOTATIONS ? section : annotations;
        body_count += kind == DATA;
        if (kind == HEADER)
            amqp1_field_split(&section, header, CLI_COUNT(header));
        else if (kind == PROPERTIES)
            examine_properties(t, &section);
        else if ((kind == ANNOTATIONS || kind == APPLICATION_PROPERTIES) && !examine_map(t, &section))
            add_loss(t, kind == ANNOTATIONS ? "annotations" : "application-properties");
        else if (kind < HEADER || kind > VALUE)
            add_loss(t, "other-sections");
    }
    if (body_count != 1)
        add_loss(t, CONTENT_BODY);
    const struct amqp1_field offset = amqp1_field_find(&annotations, "x-stream-offset");
    t->stream_offset = amqp1_field_is_natural(&offset) ? (int64_t)amqp1_field_number(&offset) : -1;
    struct amqp1_field attempts = amqp1_field_find(&annotations, "x-delivery-count");
    if (attempts.code == 0)
        attempts = amqp1_field_find(&annotations, "x-acquired-count");
    t->was_returned = amqp1_field_number(&header[FIRST_ACQUIRER_FIELD]) == 0 && attempts.code != 0;
    if (t->was_returned)
        t->attempts = max_u64(t->attempts, amqp1_field_number(&attempts));
    t->has_ttl |= header[HEADER_TTL_FIELD].code != 0;
}

/* ---- one queue ---- */

enum { KEEPALIVE_MS = 10000, RETURN_POLL_MS = 20, RESPONSE_TIMEOUTS = 3 };
enum { WINDOW_MESSAGES = 900 }; /* Each repeated check adds one, so this is less than a batch. */

struct inspection {
    const struct rabbit_survey *survey;
    struct rabbit_connection *source;
    const json_t *queue;
    struct rabbit_browse browse;
    struct message_traits traits;
    uint64_t keepalive_ns;
    int64_t consumers; /* At the latest count. */
};

bool content_report_loss(struct migration *m, const json_t *queue, const char *part)
{
    char title[QUEUE_KEY_SIZE], aspect[64];
    snprintf(aspect, sizeof(aspect), "amqp-1.0-%s", part);
    return migrate_risk(
        m, "queue", queue_title(queue, title), aspect,
        "messages move in RabbitMQ's conversion to AMQP 0-9-1, so a consumer of AMQP 1.0 would "
        "not get their %s as it is now; consume them from RabbitMQ first",
        part);
}

bool content_report_reserved_headers(struct migration *m, const json_t *queue)
{
    char title[QUEUE_KEY_SIZE];
    return migrate_risk(m, "queue", queue_title(queue, title), "reserved-headers",
                        "messages have headers " HEADER_RESERVED_PREFIX
                        "*, which RabbitMQ ignores. Flotilla removes or obeys them, so "
                        "these messages may be delayed or expire");
}

static bool report_unread(const struct rabbit_survey *s, const json_t *queue, const char *reason)
{
    char title[QUEUE_KEY_SIZE];
    migrate_risk(s->m, "queue", queue_title(queue, title), CONTENT_UNREAD,
                 "its messages cannot be checked in advance (%s). Those of AMQP 1.0 clients would lose "
                 "properties, and TTLs and delivery counts start again",
                 reason);
    return false;
}

bool content_is_readable(const struct rabbit_survey *s, const json_t *queue)
{
    const enum guard_kind guard = guard_kind(s, queue);
    if (cli_member_is_true(queue, "auto_delete"))
        return report_unread(s, queue, "a consumer would delete the queue");
    return guard == GUARD_NONE || guard == GUARD_RAISES_LIMIT ||
           report_unread(s, queue, "that would count against a delivery limit that no policy can raise");
}

static int64_t count_ready(struct inspection *n)
{
    int64_t ready;
    n->keepalive_ns = cli_now_ns() + KEEPALIVE_MS * NS_PER_MS;
    return rabbit_count(n->source, n->browse.queue, &ready, &n->consumers) ? ready : -1;
}

static void on_message(void *data, const struct bytes *message)
{
    struct inspection *n = data;
    content_examine(&n->traits, message->data, message->size);
    if (queue_has_type(n->queue, "quorum"))
        n->browse.limit += n->browse.count == n->browse.limit && n->traits.was_returned;
    else if (interrupt_count() > 0)
        n->browse.limit = 0;
    if (cli_now_ns() > n->keepalive_ns) /* rabbitmq-c sends heartbeats only during a call. */
        (void)count_ready(n);
    migrate_progress(n->survey->m, "checked %" PRId64 " messages of queue %s", n->browse.count,
                     n->browse.queue);
}

/* Checks the messages up to the limit. This function and the following ones return false after setting the
 * connection's `error`. */
static bool read_all(struct inspection *n)
{
    if (!rabbit_browse(&n->browse)) {
        if (n->browse.count > 0) {
            snprintf(n->source->error, sizeof(n->source->error),
                     "cannot check queue %.200s: %.200s; repeat the cutover", n->browse.queue,
                     n->browse.error);
            return false;
        }
        report_unread(n->survey, n->queue, n->browse.error);
    }
    if (n->browse.count > 0) /* The statistics may not show the messages yet. */
        rabbit_report_waiting(n->survey, n->queue);
    for (size_t i = 0; i < n->traits.loss_count; i++)
        content_report_loss(n->survey->m, n->queue, n->traits.losses[i]);
    if (n->traits.has_reserved_header)
        content_report_reserved_headers(n->survey->m, n->queue);
    return true;
}

static bool inspect_stream(struct inspection *n, struct queue_progress progress)
{
    n->browse.stream_offset = progress.next_offset;
    n->browse.limit = INT64_MAX;
    if (!read_all(n))
        return false;
    if (n->browse.count > 0 && n->traits.stream_offset + 1 != progress.moved + n->browse.count)
        rabbit_report_offsets(n->survey->m, n->queue);
    return true;
}

/* Checks up to `ready` messages, and awaits their return. */
static bool read_and_return(struct inspection *n, int64_t ready)
{
    const int64_t consumers = n->consumers,
                  wanted = queue_has_type(n->queue, "quorum") ? min_i64(ready, WINDOW_MESSAGES) : ready;
    int64_t left;
    n->browse.limit = wanted;
    if (!read_all(n))
        return false;
    if (n->traits.has_ttl)
        rabbit_report_ttl(n->survey->m, n->queue);
    const uint64_t end_ns = cli_now_ns() + (uint64_t)n->browse.timeout_ms * NS_PER_MS;
    while ((left = count_ready(n)) >= 0 && n->consumers > consumers && cli_now_ns() < end_ns)
        cli_sleep_ms(RETURN_POLL_MS);
    if (n->browse.count < min_i64(left, wanted) && interrupt_count() == 0)
        report_unread(n->survey, n->queue, "RabbitMQ has not delivered all of them");
    if (left < 0 || n->consumers <= consumers)
        return left >= 0;
    snprintf(n->source->error, sizeof(n->source->error),
             "queue %.255s has got a consumer; stop it, and repeat the cutover", n->browse.queue);
    return false;
}

static bool save(struct inspection *n, struct cutover_journal *journal, const struct queue_progress *progress)
{
    char key[QUEUE_KEY_SIZE];
    if (cutover_journal_put(journal, queue_key_of(n->queue, key), progress) == 0)
        return true;
    snprintf(n->source->error, sizeof(n->source->error), "cannot record the progress: %.400s",
             journal->target->error.message);
    return false;
}

static bool inspect_queue(struct inspection *n, struct cutover_journal *journal,
                          struct queue_progress progress)
{
    const int64_t ready = count_ready(n);
    if (ready <= 0 || !content_is_readable(n->survey, n->queue))
        return ready >= 0;
    if (!queue_has_type(n->queue, "quorum"))
        return read_and_return(n, ready);
    const int64_t earlier_attempts = progress.own_attempts++;
    progress.partial_reads++;
    if (!guard_raise(n->survey, n->source, n->queue) || !save(n, journal, &progress) ||
        !read_and_return(n, ready))
        return false;
    if (n->traits.attempts > (uint64_t)earlier_attempts)
        rabbit_report_attempts(n->survey->m, n->queue);
    progress.partial_reads--;
    return save(n, journal, &progress);
}

/* Completes an inspection that has its survey, source and queue. Returns false if the user has waived it. */
static bool prepare(struct inspection *n, const struct rabbit_address *address)
{
    struct migration *m = n->survey->m;
    char title[QUEUE_KEY_SIZE];
    n->browse = (struct rabbit_browse){address,
                                       &m->source,
                                       cli_member_text(n->queue, "vhost"),
                                       cli_member_text(n->queue, "name"),
                                       .stream_offset = -1,
                                       .timeout_ms = RESPONSE_TIMEOUTS * m->target.target.timeout_ms,
                                       .each = on_message,
                                       .data = n};
    return !migrate_accepts(m, "queue", queue_title(n->queue, title), CONTENT_UNREAD) ||
           report_unread(n->survey, n->queue, "--accept skips the check");
}

int64_t content_inspect_window(const struct rabbit_survey *s, const struct rabbit_address *address,
                               struct rabbit_connection *source, const json_t *queue)
{
    struct inspection n = {s, source, .queue = queue};
    if (!rabbit_is_version_4(s) || !prepare(&n, address))
        return INT64_MAX;
    const int64_t ready = count_ready(&n);
    if (ready < 0 || (ready > 0 && content_is_readable(s, queue) && !read_and_return(&n, ready)))
        return -1;
    return n.browse.count;
}

int content_inspect_vhost(const struct rabbit_survey *s, const struct rabbit_address *address,
                          struct cutover_journal *journal, const char *vhost)
{
    const int64_t timeout_ms = RESPONSE_TIMEOUTS * s->m->target.target.timeout_ms;
    struct rabbit_connection source;
    json_t *queue;
    bool ok = rabbit_open(&source, address, &s->m->source, vhost, timeout_ms) && guard_lock_vhost(&source);
    for (size_t i = 0; ok && interrupt_count() == 0 && (queue = json_array_get(s->queues, i)) != NULL; i++) {
        char key[QUEUE_KEY_SIZE];
        struct inspection n = {s, &source, .queue = queue};
        if (strcmp(cli_member_text(queue, "vhost"), vhost) != 0 || !queue_moves(queue) ||
            !prepare(&n, address))
            continue;
        const struct queue_progress progress = cutover_journal_get(journal, queue_key_of(queue, key));
        ok = queue_has_type(queue, "stream") ? inspect_stream(&n, progress)
                                             : inspect_queue(&n, journal, progress);
        json_object_set_new(queue, "checked", json_integer(n.browse.count));
    }
    if (!ok)
        migrate_fail(s->m, "vhost %s: %s", vhost, source.error);
    rabbit_close(&source);
    return interrupt_count() > 0 ? CLI_INTERRUPTED : ok ? CLI_OK : CLI_FAILED;
}
