#include "node/frontend/sqs/sns/documents.h"
#include "node/frontend/sqs/sns/notifier.h"
#include "node/selector/attributes.h"
#include "node/service/webhooks/mapping.h"
#include "proto/util/memory.h"
#include <sodium.h>
#include <stdlib.h>
#include <string.h>

struct sns_notifier {
    struct notifier base;
    struct service *service;
    struct metric metrics[NOTIFICATION_RESULTS];
    uint64_t last_sequence;

    /* Of the last message. */
    struct bytes envelope;
    size_t message_part_size;
    char id[SUBSCRIPTION_ID_SIZE];
    struct bytes headers; /* An array of struct record_header. */
    struct record wrapped;
};

/* ---- envelopes ---- */

/* Subscribers parse the id as a UUID, so a message of another protocol may need a new one. */
static void choose_id(struct sns_notifier *n, const struct record *message)
{
    const struct record_header *h = message_header(message, HEADER_MESSAGE_ID);
    unsigned char random[16];
    char hex[2 * sizeof random + 1];
    memset(n->id, 0, sizeof n->id);
    if (h != NULL && h->value_size == sizeof n->id - 1)
        memcpy(n->id, h->value, h->value_size);
    if (strspn(n->id, "0123456789abcdefABCDEF-") == sizeof n->id - 1)
        return;
    env_random_bytes(n->service->env, random, sizeof random);
    subscription_id("", sodium_bin2hex(hex, sizeof hex, random, sizeof random), n->id);
}

static void write_envelope(struct sns_notifier *n, const struct record *message, const struct subscription *s)
{
    n->envelope.size = n->message_part_size;
    if (n->message_part_size == 0) {
        choose_id(n, message);
        sns_write_message_part(message, n->id, &n->envelope);
        n->message_part_size = n->envelope.size;
    }
    sns_write_subscription_part(s, &n->envelope);
}

static size_t measure(struct notifier *base, const struct record *message, const struct subscription *s,
                      bool is_first)
{
    struct sns_notifier *n = container_of(base, struct sns_notifier, base);
    if (is_first)
        n->message_part_size = 0;
    write_envelope(n, message, s);
    return n->envelope.size;
}

static void add_header(struct sns_notifier *n, const char *name, const char *value)
{
    const struct record_header h = {name, strlen(name), (const unsigned char *)value, strlen(value)};
    bytes_append(&n->headers, &h, sizeof h);
}

/* The attributes move into the envelope, and the headers that describe them go with them. */
static bool stays_outside(const struct record_header *h)
{
    return message_header_is_reserved(h) && !message_header_has_name(h, HEADER_DATA_TYPE) &&
           !message_header_has_name(h, HEADER_TYPES) && !message_header_has_name(h, HEADER_SNS_TYPE);
}

static const struct record *wrap(struct notifier *base, const struct record *message,
                                 const struct subscription *s)
{
    struct sns_notifier *n = container_of(base, struct sns_notifier, base);
    const struct record_header *id = message_header(message, HEADER_MESSAGE_ID);
    write_envelope(n, message, s);
    bytes_clear(&n->headers);
    if (id != NULL) /* It may serve to detect duplicates. */
        bytes_append(&n->headers, id, sizeof *id);
    else
        add_header(n, HEADER_MESSAGE_ID, n->id);
    add_header(n, HEADER_SNS_TYPE, SNS_NOTIFICATION);
    for (size_t i = 0; i < message->header_count; i++)
        if (stays_outside(&message->headers[i]))
            bytes_append(&n->headers, &message->headers[i], sizeof message->headers[i]);
    n->wrapped = *message;
    n->wrapped.value = n->envelope.data;
    n->wrapped.value_size = n->envelope.size;
    n->wrapped.headers = (const struct record_header *)n->headers.data;
    n->wrapped.header_count = n->headers.size / sizeof *n->wrapped.headers;
    return &n->wrapped;
}

/* ---- HTTP endpoints ---- */

static bool is_confirmation(const struct record *record)
{
    const struct record_header *type = message_header(record, HEADER_SNS_TYPE);
    return type != NULL && type->value_size == strlen(SNS_CONFIRMATION) &&
           memcmp(type->value, SNS_CONFIRMATION, type->value_size) == 0;
}

static void put_line(struct bytes *out, const char *name, const char *value)
{
    webhook_put_header(out, name, value, strlen(value));
}

static void write_http_headers(const struct record *message, const struct subscription *s, const char *id,
                               struct bytes *out)
{
    enum { VALUE_MAX = 256 };
    const struct record_header *own_id = message_header(message, HEADER_MESSAGE_ID);
    const char *region = s->arguments[SUBSCRIPTION_REGION];
    char arn[SNS_ARN_SIZE];
    put_line(out, "x-amz-sns-message-type", is_confirmation(message) ? SNS_CONFIRMATION : SNS_NOTIFICATION);
    if (own_id != NULL && own_id->value_size > 0 && own_id->value_size <= VALUE_MAX)
        webhook_put_header(out, "x-amz-sns-message-id", own_id->value, own_id->value_size);
    else
        put_line(out, "x-amz-sns-message-id", id);
    put_line(out, "x-amz-sns-topic-arn", sns_format_arn(region, s->topic, NULL, arn));
    if (!is_confirmation(message))
        put_line(out, "x-amz-sns-subscription-arn", sns_format_arn(region, s->topic, s->id, arn));
    if (message_header(message, HEADER_SNS_TYPE) == NULL)
        put_line(out, "x-amz-sns-rawdelivery", "true");
}

/* ---- the interface ---- */

uint64_t sns_next_sequence(const struct service *s)
{
    struct sns_notifier *n = container_of(s->extensions.notifier, struct sns_notifier, base);
    uint64_t now = (uint64_t)service_time_ms(s) * 1000000;
    n->last_sequence = now > n->last_sequence ? now : n->last_sequence + 1;
    return n->last_sequence;
}

void sns_notifier_start(struct service *s)
{
    static const char *const labels[NOTIFICATION_RESULTS] = {"result=\"routed\"", "result=\"filtered\"",
                                                             "result=\"redriven\"", "result=\"dropped\""};
    struct sns_notifier *n = memory_zalloc(sizeof *n);
    n->base = (struct notifier){.measure = measure,
                                .wrap = wrap,
                                .write_http_headers = write_http_headers,
                                .is_confirmation = is_confirmation};
    n->service = s;
    for (size_t i = 0; i < NOTIFICATION_RESULTS; i++)
        metrics_add_counter(s->metrics, &n->metrics[i], "flotilla_sns_notifications_total",
                            "Messages of SNS topics, once for each subscription.", labels[i],
                            &n->base.totals[i]);
    s->extensions.notifier = &n->base;
}

void sns_notifier_stop(struct service *s)
{
    struct sns_notifier *n = container_of(s->extensions.notifier, struct sns_notifier, base);
    for (size_t i = 0; i < NOTIFICATION_RESULTS; i++)
        metrics_remove(&n->metrics[i]);
    bytes_close(&n->envelope);
    bytes_close(&n->headers);
    free(n);
    s->extensions.notifier = NULL;
}
