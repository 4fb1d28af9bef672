/* Parses a driver's event lines and records them for verification. */
#include "tests/torture/kafka_verifier.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { RECORD_TEXT_SIZE = 1024 };

struct event {
    uint32_t partition;
    int64_t offset;
    uint64_t number;
};

void kafka_verifier_init(struct kafka_verifier *verifier, struct workload_source source, uint64_t count)
{
    *verifier = (struct kafka_verifier){.source = source};
    verifier_init(&verifier->produced, count);
    verifier_reader_init(&verifier->consumed, "consumer", count);
}

void kafka_verifier_close(struct kafka_verifier *verifier)
{
    verifier_reader_close(&verifier->consumed);
    verifier_close(&verifier->produced);
}

static void enter_error(struct kafka_verifier *verifier, const char *line)
{
    if (verifier->errors == 0) {
        snprintf(verifier->first_error, sizeof(verifier->first_error), "%s", line);
    }
    verifier->errors++;
}

struct expectation {
    const struct workload_source *source;
    char text[RECORD_TEXT_SIZE];
};

/* Returns "KEY VALUE", so the verifier compares both the key and the value. */
static const void *expected_text(void *data, uint64_t number, size_t *size)
{
    struct expectation *expectation = data;
    char scratch[RECORD_TEXT_SIZE];
    const void *key, *value;
    size_t key_size, value_size;
    expectation->source->message(expectation->source->data, number, &key, &key_size, &value, &value_size,
                                 scratch, sizeof(scratch));
    snprintf(expectation->text, sizeof(expectation->text), "%.*s %.*s", (int)key_size, (const char *)key,
             (int)value_size, (const char *)value);
    *size = strlen(expectation->text);
    return expectation->text;
}

static bool is_redelivery(const struct kafka_verifier *verifier, const struct event *event)
{
    const struct verifier_reader *consumed = &verifier->consumed;
    return event->number < consumed->count && consumed->seen[event->number] > 0 &&
           consumed->offset[event->number] == event->offset;
}

static void enter_redelivery(struct kafka_verifier *verifier, const struct event *event, const char *text)
{
    struct expectation expectation = {.source = &verifier->source};
    size_t size;
    if (strcmp(text, expected_text(&expectation, event->number, &size)) != 0) {
        verifier->consumed.altered++;
    }
    if ((uint64_t)event->offset < verifier->commits.confirmed[event->partition]) {
        verifier->commits.regressions++;
    }
}

static void enter_first_delivery(struct kafka_verifier *verifier, const struct event *event, const char *text)
{
    struct expectation expectation = {.source = &verifier->source};
    unsigned char number[VERIFIER_HEADER_SIZE];
    struct flotilla_header header;
    verifier_header(number, event->number, &header);
    struct flotilla_record record = {.partition = (int32_t)event->partition,
                                     .offset = event->offset,
                                     .value = text,
                                     .value_size = strlen(text),
                                     .headers = &header,
                                     .header_count = 1};
    verifier_read(&verifier->consumed, &record, expected_text, &expectation);
}

/* The next three functions return false if the line is not a well-formed event of their kind. */

static bool enter_ack(struct kafka_verifier *verifier, const char *line)
{
    struct event e;
    if (sscanf(line, "ack %" SCNu32 " %" SCNd64 " %" SCNu64, &e.partition, &e.offset, &e.number) != 3 ||
        e.partition >= VERIFIER_PARTITIONS_MAX || e.number >= verifier->produced.count) {
        return false;
    }
    /* librdkafka has no offset for a batch whose success it infers from the success of a later batch. */
    struct flotilla_delivery delivery = {.partition = (int32_t)e.partition,
                                         .offset = e.offset >= 0 ? e.offset : VERIFIER_ANY_OFFSET};
    verifier_acknowledge(&verifier->produced, e.number, &delivery);
    return true;
}

static bool enter_record(struct kafka_verifier *verifier, const char *line)
{
    struct event e;
    int text_start = 0;
    if (sscanf(line, "record %" SCNu32 " %" SCNd64 " %" SCNu64 " %n", &e.partition, &e.offset, &e.number,
               &text_start) != 3 ||
        e.partition >= VERIFIER_PARTITIONS_MAX || e.offset < 0) {
        return false;
    }
    if (is_redelivery(verifier, &e)) {
        enter_redelivery(verifier, &e, line + text_start);
    } else {
        enter_first_delivery(verifier, &e, line + text_start);
    }
    return true;
}

static bool enter_commit(struct kafka_verifier *verifier, const char *line)
{
    struct event e;
    if (sscanf(line, "commit %" SCNu32 " %" SCNd64, &e.partition, &e.offset) != 2 ||
        e.partition >= VERIFIER_PARTITIONS_MAX || e.offset < 0) {
        return false;
    }
    commits_confirm(&verifier->commits, e.partition, (uint64_t)e.offset);
    return true;
}

void kafka_verifier_enter(struct kafka_verifier *verifier, const char *line)
{
    if (!enter_ack(verifier, line) && !enter_record(verifier, line) && !enter_commit(verifier, line)) {
        enter_error(verifier, line);
    }
}
