#include "client/cli/schemas/filtering.h"

#include "proto/util/memory.h"
#include <inttypes.h>

enum { WARNINGS_MAX = 10 };

/* A client cannot tell a deleted schema from binary data that resembles an id. It treats both as bytes, and
 * warns about both. */
static enum content_fault decode(struct content_decoder *decoder, enum content_part part,
                                 const unsigned char *data, size_t size, struct bytes *json)
{
    struct filtering *f = container_of(decoder, struct filtering, decoder);
    bool is_unknown;
    struct error error;
    const int status = codec_decode_binary(f->codec, data, size, json, &is_unknown, &error);
    if (status == 0)
        return CONTENT_READABLE;
    (void)error_set(&f->cause, status, "the filter cannot decode the %s: %s",
                    part == CONTENT_KEY ? "key" : "value", error_describe(&error));
    switch (status) {
    case CODEC_ERR_CONTENT:
        return is_unknown ? CONTENT_UNASSIGNED_ID : CONTENT_MISMATCH;
    case FLOTILLA_ERR_SCHEMA_DENIED:
        return CONTENT_DENIED;
    case FLOTILLA_ERR_INVALID_SCHEMA:
        return CONTENT_BAD_SCHEMA;
    default:
        error_copy(&f->failure, &f->cause);
        return CONTENT_PENDING;
    }
}

void filtering_init(struct filtering *f, const struct cli_target *target, struct flotilla_client *client)
{
    *f = (struct filtering){.decoder.decode = decode,
                            .codec = codec_create(client, (int)target->timeout_ms, CODEC_RETRY_MS)};
}

void filtering_close(struct filtering *f)
{
    if (f->undecodable > WARNINGS_MAX)
        cli_error(NULL, "the filter could not decode %" PRIu64 " records in all", f->undecodable);
    codec_destroy(f->codec);
}

bool filtering_matches(struct filtering *f, const struct selector *selector, const char *topic,
                       int32_t partition, const struct record *record)
{
    error_clear(&f->cause);
    const struct selector_verdict verdict = selector_judge(selector, record, NULL, &f->decoder);
    if (f->failure.code != 0)
        return false;
    if (f->cause.code == 0 && verdict.problem.fault == CONTENT_READABLE)
        return verdict.matches;
    char text[CONTENT_TEXT_SIZE];
    content_describe(&verdict.problem, text);
    if (++f->undecodable <= WARNINGS_MAX)
        cli_error(NULL, "%s/%" PRId32 "/%" PRId64 ": %s", topic, partition, record->offset,
                  f->cause.code != 0 ? f->cause.message : text);
    if (f->undecodable == WARNINGS_MAX)
        cli_error(NULL, "further records that the filter cannot decode are only counted");
    return verdict.matches;
}
