/* Validates, repairs and recompresses produced batches (see validation.h). */
#include "node/partition/validation.h"

#include "node/base/buf_take.h"
#include "proto/codec.h"
#include "proto/error.h"
#include "proto/kafka/migration.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include "schema/json_text.h"
#include <inttypes.h>
#include <sys/param.h>

/* The uncompressed records of a batch. */
struct records {
    const unsigned char *data; /* Points into the batch or into `decompressed`. */
    size_t size;
    struct bytes decompressed;
    bool portable; /* All consumers can read the batch's framing; see codec_decompress. */
};

/* Returns ERR_TOO_LARGE if `size` exceeds a limit. `stage` is inserted into the message after the size. */
static int check_size(const struct topic_config *config, size_t size, const char *stage, struct error *error)
{
    if (size > config->max_message_bytes)
        return error_set(error, ERR_TOO_LARGE,
                         "a batch of %zu bytes%s is over the topic's max.message.bytes=%" PRIu32, size, stage,
                         config->max_message_bytes);
    if (size > BATCH_MAX_SIZE)
        return error_set(error, ERR_TOO_LARGE,
                         "a batch of %zu bytes%s is over the limit of %d bytes for all topics", size, stage,
                         BATCH_MAX_SIZE);
    return 0;
}

struct topic_config validation_config_of_clone(const struct topic_config *config)
{
    struct topic_config lenient = *config;
    lenient.cleanup = 0;
    lenient.compression = TOPIC_COMPRESSION_PRODUCER;
    lenient.max_message_bytes = BATCH_MAX_SIZE;
    lenient.timestamp_before_max_ms = lenient.timestamp_after_max_ms = INT64_MAX;
    return lenient;
}

static int check_header(struct validation *v, const struct slice *batch,
                        const struct validation_options *options, struct error *error)
{
    int status = check_size(&options->config, batch->size, "", error);
    if (status == 0)
        status = (options->is_copy ? batch_validate_copy : batch_validate)(batch->data, batch->size,
                                                                           &v->header, error);
    if (status == 0 && batch_is_transactional(&v->header) && v->header.producer_id < 0)
        status = error_set(error, ERR_INVALID_ARGUMENT, "a transactional batch must have a producer id");
    return status;
}

/* Every reader of a queue or of the HTTP API holds a complete record, and may convert it. Compression must
 * therefore not admit larger records than queues accept, unless the topic asks for them. */
static struct record_limits limits_of(const struct validation_options *options)
{
    if (!options->is_from_client)
        return (struct record_limits){RECORD_DECODED_HEADERS_MAX, SIZE_MAX};
    return (struct record_limits){RECORD_HEADERS_MAX, MAX(options->config.max_message_bytes,
                                                          MESSAGE_BODY_MAX + MESSAGE_HEADER_BYTES_MAX)};
}

/* Returns the limit on the records of a batch that is in memory `copies` times. */
static size_t records_bytes_max(const struct validation_options *options, size_t copies)
{
    if (options->memory_bytes_max == 0)
        return BATCH_MAX_SIZE;
    return MIN(BATCH_MAX_SIZE, MAX(options->memory_bytes_max / copies, limits_of(options).size));
}

static int reject_expansion(size_t max_bytes, struct error *error)
{
    return error_set(error, ERR_TOO_LARGE,
                     "the records exceed %zu bytes after decompression; send smaller batches%s", max_bytes,
                     max_bytes < BATCH_MAX_SIZE ? ", raise memory-bytes or lower cores" : "");
}

static int decompress(struct validation *v, struct records *records, const struct validation_options *options,
                      struct error *error)
{
    const size_t effort_bytes = options->effort_bytes != 0 ? options->effort_bytes : options->memory_bytes;
    const size_t max_bytes = records_bytes_max(options, 1);
    const bool may_give_up = effort_bytes != 0 && effort_bytes < max_bytes;
    enum batch_codec codec = batch_codec_of(&v->header);
    int status = codec_decompress(codec, records->data, records->size, may_give_up ? effort_bytes : max_bytes,
                                  &records->decompressed, &records->portable);
    records->data = records->decompressed.data;
    records->size = v->decompressed_bytes = records->decompressed.size;
    if (status == ERR_TOO_LARGE && may_give_up)
        return VALIDATION_GAVE_UP;
    if (status == ERR_TOO_LARGE)
        return reject_expansion(max_bytes, error);
    /* Do not return the retriable ERR_CORRUPT: the CRC matched, so a retry would send the same bytes. */
    if (status == ERR_CORRUPT)
        return error_set(error, ERR_INVALID_ARGUMENT, "the records are not a complete, valid %s stream",
                         batch_codec_name(codec));
    return status != 0 ? error_set_code(error, status) : 0;
}

/* Returns true if `later_ms` exceeds `earlier_ms` by more than `limit_ms`. INT64_MAX is no limit. */
static bool exceeds(int64_t later_ms, int64_t earlier_ms, int64_t limit_ms)
{
    return limit_ms != INT64_MAX && later_ms > earlier_ms &&
           (uint64_t)later_ms - (uint64_t)earlier_ms > (uint64_t)limit_ms;
}

static int check_timestamps(const struct validation *v, const struct batch_timestamps *timestamps,
                            const struct validation_options *options, struct error *error)
{
    const struct topic_config *config = &options->config;
    if (config->log_append_time || !v->has_timestamps || !options->clock_trusted)
        return 0;
    if (exceeds(timestamps->max_ms, options->now_ms, config->timestamp_after_max_ms))
        return error_set(error, ERR_INVALID_TIMESTAMP,
                         "timestamp %" PRId64 " is ahead of the broker's time %" PRId64
                         " by more than message.timestamp.after.max.ms=%" PRId64,
                         timestamps->max_ms, options->now_ms, config->timestamp_after_max_ms);
    if (exceeds(options->now_ms, timestamps->min_ms, config->timestamp_before_max_ms))
        return error_set(error, ERR_INVALID_TIMESTAMP,
                         "timestamp %" PRId64 " is behind the broker's time %" PRId64
                         " by more than message.timestamp.before.max.ms=%" PRId64,
                         timestamps->min_ms, options->now_ms, config->timestamp_before_max_ms);
    return 0;
}

static int check_keys(const struct records *records, const struct topic_config *config, struct error *error)
{
    int32_t keyless = topic_config_compacts(config) ? batch_find_keyless(records->data, records->size) : -1;
    if (keyless < 0)
        return 0;
    return error_set(
        error, ERR_INVALID_ARGUMENT,
        "record %" PRId32 " of the batch has no key; a topic with cleanup.policy=compact needs one", keyless);
}

/* Returns what is wrong with one record, or NULL. */
static const char *fault_of(const struct validation *v, const struct record_fields *f,
                            const struct validation_options *options)
{
    const struct topic_config *config = &options->config;
    const int64_t time_ms = record_create_time(&v->header, f);
    if (f->key == NULL && topic_config_compacts(config))
        return "the record has no key; a topic with cleanup.policy=compact needs one";
    if (config->log_append_time || !options->clock_trusted || time_ms == BATCH_NO_TIMESTAMP)
        return NULL;
    if (exceeds(time_ms, options->now_ms, config->timestamp_after_max_ms))
        return "the record's timestamp is ahead of the broker's time by more than "
               "message.timestamp.after.max.ms";
    if (exceeds(options->now_ms, time_ms, config->timestamp_before_max_ms))
        return "the record's timestamp is behind the broker's time by more than "
               "message.timestamp.before.max.ms";
    return NULL;
}

/* Lets the client tell the invalid records of a rejected batch from the others (KIP-467). */
static void name_invalid_records(struct validation *v, const struct records *records, int status,
                                 const struct validation_options *options)
{
    const size_t capacity = MIN((size_t)v->header.record_count, VALIDATION_RECORD_ERRORS_MAX);
    struct record_fields f;
    struct reader r;
    v->record_errors = memory_alloc(capacity * sizeof *v->record_errors);
    reader_init(&r, records->data, records->size);
    for (uint32_t i = 0; v->record_error_count < capacity && reader_left(&r) > 0 && record_read(&r, &f);
         i++) {
        const char *fault = fault_of(v, &f, options);
        if (fault != NULL)
            v->record_errors[v->record_error_count++] = (struct record_error){i, status, (char *)fault};
    }
}

static bool has_only_tombstones(const struct records *records)
{
    struct record_fields f;
    struct reader r;
    reader_init(&r, records->data, records->size);
    while (reader_left(&r) > 0 && record_read(&r, &f))
        if (f.value != NULL)
            return false;
    return true;
}

/* Corrects v->header. Only the broker may set the log-append-time, time-fraction and delete-horizon bits, so
 * they are cleared. The log-append-time bit may also remain from an earlier attempt to propose the same
 * bytes. */
static void repair_header(struct validation *v, const struct batch_timestamps *timestamps, bool is_copy)
{
    unsigned kept = BATCH_TRANSACTIONAL;
    if (is_copy)
        kept = BATCH_LOG_APPEND_TIME | (batch_is_thinned(&v->header) ? BATCH_SPARSE : 0);

    int64_t max_ms = timestamps->max_ms > BATCH_NO_TIMESTAMP ? timestamps->max_ms : BATCH_NO_TIMESTAMP;
    uint16_t attributes = (uint16_t)(batch_codec_of(&v->header) | (v->header.attributes & kept));
    v->header_repaired = v->header.max_timestamp_ms != max_ms || v->header.attributes != attributes;
    v->header.max_timestamp_ms = max_ms;
    v->header.attributes = attributes;
}

static int compress(const struct records *records, enum batch_codec codec, const struct topic_config *config,
                    struct bytes *out)
{
    if (codec == BATCH_NONE) {
        bytes_append(out, records->data, records->size);
        return 0;
    }
    struct codec_encoder *encoder = codec_encoder_create();
    int status = codec_compress(encoder, codec, topic_config_compression_level(config), records->data,
                                records->size, out);
    codec_encoder_destroy(encoder);
    return status;
}

/* Builds v->recompressed. The record encoding does not depend on the codec, so the records need no
 * changes. */
static int recompress(struct validation *v, const struct records *records, enum batch_codec codec,
                      const struct validation_options *options, struct error *error)
{
    const struct topic_config *config = &options->config;
    if (codec == BATCH_NONE && BATCH_HEADER_SIZE + records->size > config->max_message_bytes)
        return check_size(config, BATCH_HEADER_SIZE + records->size, " after recompression", error);
    if (records->size > records_bytes_max(options, 2))
        return reject_expansion(records_bytes_max(options, 2), error);
    struct bytes out;
    bytes_init(&out);
    bytes_extend(&out, BATCH_HEADER_SIZE);
    int status = compress(records, codec, config, &out);
    if (status != 0)
        error_set_code(error, status);
    else
        status = check_size(config, out.size, " after recompression", error);
    if (status == 0) {
        v->header.size = (uint32_t)out.size;
        v->header.attributes = (uint16_t)(v->header.attributes - batch_codec_of(&v->header) + codec);
        batch_seal(out.data, &v->header);
        v->recompressed = slice_take(&out);
    }
    bytes_close(&out);
    return status;
}

static bool parsing_exceeds(const struct records *records, size_t max_bytes)
{
    struct record_fields f;
    struct reader r;
    reader_init(&r, records->data, records->size);
    while (reader_left(&r) > 0 && record_read(&r, &f))
        if (json_text_exceeds(f.key, f.key_size, max_bytes) ||
            json_text_exceeds(f.value, f.value_size, max_bytes))
            return true;
    return false;
}

/* Returns true if the check has removed or changed headers. The records are then its result. */
static bool filter_headers(struct records *records, int64_t base_timestamp_ms, struct header_check *check)
{
    struct bytes filtered = {0};
    if (!check->filter(check, records->data, records->size, base_timestamp_ms, &filtered))
        return false;
    bytes_close(&records->decompressed);
    *records = (struct records){filtered.data, filtered.size, filtered, records->portable};
    return true;
}

static int check_and_convert(struct validation *v, const struct slice *batch, struct records *records,
                             enum batch_codec codec, const struct validation_options *options,
                             struct error *error)
{
    struct batch_timestamps timestamps;
    bool has_restricted = false;
    if (options->visitor != NULL && options->memory_bytes != 0 &&
        parsing_exceeds(records, options->memory_bytes))
        return VALIDATION_GAVE_UP;
    if (options->held_bytes != NULL)
        *options->held_bytes = records->decompressed.size;
    int status = batch_visit_records(&v->header, records->data, records->size, limits_of(options),
                                     options->visitor, &timestamps, &has_restricted, error);
    if (status != 0)
        return status;
    v->only_deletes = topic_config_compacts(&options->config) && has_only_tombstones(records);
    v->has_timestamps = timestamps.min_ms <= timestamps.max_ms;
    status = check_timestamps(v, &timestamps, options, error);
    if (status == 0)
        status = check_keys(records, &options->config, error);
    if (status != 0 && options->names_records)
        name_invalid_records(v, records, status, options);
    if (status != 0)
        return status;
    repair_header(v, &timestamps, options->is_copy);
    bool needs_filter = has_restricted && options->header_check != NULL;
    if (needs_filter && records->size > records_bytes_max(options, 2))
        return reject_expansion(records_bytes_max(options, 2), error);
    bool is_filtered =
        needs_filter && filter_headers(records, v->header.base_timestamp_ms, options->header_check);
    if (is_filtered || codec != batch_codec_of(&v->header) || !records->portable)
        return options->effort_bytes != 0 && codec != BATCH_NONE
                   ? VALIDATION_GAVE_UP
                   : recompress(v, records, codec, options, error);
    if (v->header_repaired)
        batch_seal(batch->data, &v->header);
    return 0;
}

int validation_run(struct validation *v, const struct slice *batch, const struct validation_options *options,
                   struct error *error)
{
    const struct topic_config *config = &options->config;
    *v = (struct validation){0};
    int status = check_header(v, batch, options, error);
    if (status != 0)
        return status;
    enum batch_codec sent = batch_codec_of(&v->header);
    enum batch_codec stored =
        config->compression == TOPIC_COMPRESSION_PRODUCER ? sent : (enum batch_codec)config->compression;
    if (stored != sent && options->effort_bytes != 0)
        return VALIDATION_GAVE_UP;

    struct records records = {
        .data = batch->data + BATCH_HEADER_SIZE, .size = batch->size - BATCH_HEADER_SIZE, .portable = true};
    if (sent != BATCH_NONE)
        status = decompress(v, &records, options, error);
    if (status == 0)
        status = check_and_convert(v, batch, &records, stored, options, error);
    bytes_close(&records.decompressed);
    return status;
}
