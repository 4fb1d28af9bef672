#include "client/cli/schemas/decoding.h"

#include <inttypes.h>

enum { WARNINGS_MAX = 10 };

struct place {
    const char *name; /* The topic or queue. It is empty for a reply. */
    int64_t partition, offset;
};

void decoding_init(struct decoding *d, struct decoding_options options, const struct cli_target *target,
                   struct flotilla_client *client)
{
    *d = (struct decoding){0};
    if (!options.is_raw && (options.decodes || (!target->json && cli_is_terminal(stdout))))
        d->codec = codec_create(client, (int)target->timeout_ms, CODEC_RETRY_MS);
}

void decoding_close(struct decoding *d)
{
    codec_destroy(d->codec);
    bytes_close(&d->key);
    bytes_close(&d->value);
}

static void warn(struct decoding *d, const struct place *place, const char *field, const char *error)
{
    if (d->warnings == WARNINGS_MAX)
        return;
    if (place->name == NULL || place->name[0] == 0)
        cli_error(NULL, "cannot decode the %s of the reply: %s", field, error);
    else
        cli_error(NULL, "cannot decode the %s of %s/%" PRId64 "/%" PRId64 ": %s", field, place->name,
                  place->partition, place->offset, error);
    if (++d->warnings == WARNINGS_MAX)
        cli_error(NULL, "further data that cannot be decoded is printed without a warning");
}

static void decode(struct decoding *d, const struct place *place, const char *field, struct bytes *json,
                   const void **data, size_t *size)
{
    struct error error;
    if (d->codec == NULL || schema_prefix_id(*data, *size) == 0)
        return;
    if (codec_decode(d->codec, *data, *size, json, &error) != 0) {
        warn(d, place, field, error.message);
        return;
    }
    *data = json->data;
    *size = json->size;
}

struct flotilla_record decoding_record(struct decoding *d, const struct flotilla_record *record)
{
    struct flotilla_record r = *record;
    const struct place place = {r.topic, r.partition, r.offset};
    decode(d, &place, "key", &d->key, &r.key, &r.key_size);
    decode(d, &place, "value", &d->value, &r.value, &r.value_size);
    return r;
}

struct flotilla_message decoding_message(struct decoding *d, const struct flotilla_message *message)
{
    struct flotilla_message m = *message;
    const struct place place = {m.queue, m.partition, m.offset};
    decode(d, &place, "key", &d->key, &m.key, &m.key_size);
    decode(d, &place, "body", &d->value, &m.body, &m.body_size);
    return m;
}
