/* The commands `flotilla log dump` and `verify`, which read a node's files offline. */
#include "client/cli/base/cli.h"
#include "client/cli/util/record_json.h"
#include "node/env/linux/production.h"

#include "node/storage/inspect/inspect.h"
#include "proto/marker.h"
#include "proto/node_id.h"
#include "proto/schema/metadata.pb-c.h"
#include <inttypes.h>
#include <jansson.h>
#include <string.h>

enum { MESSAGE_SIZE = 512 };

struct printer {
    bool json;
    bool records;
    bool problems_only; /* Set by `log verify`, which prints only problems, and prints them to stdout. */
};

/* Prints the object as one line of JSON and frees it. */
static void print_json(json_t *object)
{
    json_dumpf(object, stdout, JSON_COMPACT);
    putchar('\n');
    json_decref(object);
}

static bool as_json(const void *data)
{
    return ((const struct printer *)data)->json;
}

static void print_identity(void *data, const struct inspect_identity *i)
{
    if (as_json(data)) {
        print_json(json_pack("{s:s, s:s, s:I, s:I, s:s, s:I}", "kind", "identity", "path", i->path, "node",
                             (json_int_t)host_of_node(i->node_id), "core",
                             (json_int_t)core_of_node(i->node_id), "cluster_id", i->cluster_id,
                             "feature_level", (json_int_t)i->feature_level));
        return;
    }
    printf("identity %s: node %" PRIu32, i->path, host_of_node(i->node_id));
    if (core_of_node(i->node_id) != 0)
        printf(", core %" PRIu32, core_of_node(i->node_id));
    printf(", cluster %s, feature level %" PRIu32 "\n", i->cluster_id, i->feature_level);
}

static void print_segment(void *data, const struct inspect_segment *s)
{
    char size[32];
    if (as_json(data)) {
        print_json(json_pack("{s:s, s:s, s:I, s:I, s:I, s:I, s:b}", "kind", "segment", "path", s->path,
                             "group", (json_int_t)s->raft_group_id, "first_index", (json_int_t)s->base_index,
                             "first_offset", (json_int_t)s->base_offset, "file_bytes",
                             (json_int_t)s->file_size, "index_complete", s->index_final));
        return;
    }
    printf("%ssegment %s%s: group %" PRIu64 ", first index %" PRIu64 ", first offset %" PRId64 ", %s%s\n",
           cli_colour(stdout, CLI_BOLD), s->path, cli_colour(stdout, CLI_PLAIN), s->raft_group_id,
           s->base_index, s->base_offset, cli_bytes(size, sizeof(size), s->file_size),
           !s->has_index    ? ", no index"
           : s->index_final ? ""
                            : ", index not completed");
}

static const char *control_name(const struct inspect_batch *b)
{
    switch (b->control.type) {
    case BATCH_CONTROL_BARRIER:
        return "barrier";
    case BATCH_CONTROL_START:
        return "start";
    case BATCH_CONTROL_EXPIRE_PRODUCERS:
        return "expire-producers";
    case BATCH_CONTROL_RECLAIM:
        return "reclaim";
    case BATCH_CONTROL_EVICT:
        return "evict";
    case BATCH_CONTROL_GAP:
        return "gap";
    case BATCH_CONTROL_COMPACT:
        return "compact";
    case BATCH_CONTROL_STATE:
        return "state";
    case BATCH_CONTROL_CHANGE:
        return "configuration";
    }
    return "unknown";
}

static bool decode_marker(const struct inspect_batch *b, struct marker *marker)
{
    return b->crc_ok && batch_is_marker(&b->header) && marker_decode(b->bytes, b->header.size, marker) == 0;
}

static void print_batch_json(const struct inspect_batch *b)
{
    const struct batch_header *h = &b->header;
    struct batch_gap gap;
    json_t *object = json_pack("{s:s, s:I, s:I, s:I, s:I, s:b}", "kind", b->is_control ? "control" : "batch",
                               "position", (json_int_t)b->position, "index", (json_int_t)b->index, "term",
                               (json_int_t)b->term, "bytes", (json_int_t)h->size, "crc_ok", b->crc_ok);
    if (b->is_control && b->crc_ok) {
        json_object_set_new(object, "control", json_string(control_name(b)));
        if (batch_gap_decode(b->bytes, h->size, &gap)) {
            json_object_set_new(object, "entries", json_integer((json_int_t)(gap.end_index - gap.index)));
            json_object_set_new(object, "base_offset", json_integer(gap.offset));
            json_object_set_new(object, "end_offset", json_integer(gap.end_offset));
        }
    } else if (!b->is_control) {
        json_object_set_new(object, "base_offset", json_integer(h->base_offset));
        json_object_set_new(object, "records", json_integer(h->record_count));
        json_object_set_new(object, "codec", json_string(batch_codec_name(batch_codec_of(h))));
        json_object_set_new(object, "producer_id", json_integer(h->producer_id));
        json_object_set_new(object, "producer_epoch", json_integer(h->producer_epoch));
        json_object_set_new(object, "base_sequence", json_integer(h->base_sequence));
        json_object_set_new(object, "transactional", json_boolean(batch_is_transactional(h)));
    }
    struct marker marker;
    if (decode_marker(b, &marker)) {
        json_object_set_new(object, "marker", json_string(marker.commits ? "commit" : "abort"));
        json_object_set_new(object, "first_offset", json_integer(marker.first_offset));
        json_object_set_new(object, "decision", json_integer(marker.decision));
    }
    print_json(object);
}

static void print_batch(void *data, const struct inspect_batch *b)
{
    const struct batch_header *h = &b->header;
    struct batch_gap gap;
    if (as_json(data)) {
        print_batch_json(b);
        return;
    }
    printf("  @%-10" PRIu64 " index %-8" PRIu64 " term %-4" PRIu64, b->position, b->index, b->term);
    if (b->is_control) {
        printf(" %s", b->crc_ok ? control_name(b) : "control");
        if (b->crc_ok && batch_gap_decode(b->bytes, h->size, &gap)) {
            printf(" entries %" PRIu64 " offsets %" PRId64, gap.end_index - gap.index,
                   gap.end_offset - gap.offset);
        }
    } else {
        printf(" offsets %" PRId64 "-%" PRId64 " records %" PRId32 " codec %s", h->base_offset,
               batch_next_offset(h) - 1, h->record_count, batch_codec_name(batch_codec_of(h)));
        if (h->producer_id >= 0) {
            printf(" producer %" PRId64 "/%d sequence %" PRId32, h->producer_id, h->producer_epoch,
                   h->base_sequence);
        }
        struct marker marker;
        if (decode_marker(b, &marker)) {
            printf(" marker %s first offset %" PRId64 " decision %" PRId64,
                   marker.commits ? "commit" : "abort", marker.first_offset, marker.decision);
        } else if (batch_is_transactional(h)) {
            fputs(" transactional", stdout);
        }
    }
    printf(" size %" PRIu32 "%s\n", h->size, b->crc_ok ? "" : " CRC MISMATCH");
}

static void print_text(const unsigned char *data, size_t size)
{
    if (data == NULL) {
        fputs("null", stdout);
        return;
    }
    putchar('"');
    for (size_t i = 0; i < size; i++) {
        if (data[i] == '"' || data[i] == '\\') {
            printf("\\%c", data[i]);
        } else if (data[i] >= 32 && data[i] < 127) {
            putchar(data[i]);
        } else {
            printf("\\x%02x", data[i]);
        }
    }
    putchar('"');
}

/* Returns true for a metadata command with an access key, or with SCRAM verifiers, which would allow guessing
 * passwords offline. The content decides, because a segment that was copied out of its directory also has the
 * group id 0. */
static bool holds_credentials(const struct inspect_batch *batch, const struct record *r)
{
    if (batch->segment->raft_group_id != 0 || r->key != NULL)
        return false;
    Flotilla__MetadataEntry *entry = flotilla__metadata_entry__unpack(NULL, r->value_size, r->value);
    const Flotilla__MetadataCommand *command = entry != NULL ? entry->command : NULL;
    bool holds =
        command != NULL && (command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_USER ||
                            command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_ALTER_KEY ||
                            command->command_case == FLOTILLA__METADATA_COMMAND__COMMAND_SEED_USERS);
    flotilla__metadata_entry__free_unpacked(entry, NULL);
    return holds;
}

static void print_record(void *data, const struct inspect_batch *batch, const struct record *r)
{
    static const unsigned char hidden[] = "(credentials are not shown)";
    struct record redacted = *r;
    if (holds_credentials(batch, r)) {
        redacted.value = hidden;
        redacted.value_size = sizeof(hidden) - 1;
        r = &redacted;
    }
    if (as_json(data)) {
        const struct flotilla_record record = {.topic = "",
                                               .offset = r->offset,
                                               .timestamp_ms = r->timestamp_ms,
                                               .key = r->key,
                                               .key_size = r->key_size,
                                               .value = r->value,
                                               .value_size = r->value_size};
        record_json_write(stdout, &record);
        return;
    }
    printf("      offset %" PRId64 " time %" PRId64 " key ", r->offset, r->timestamp_ms);
    print_text(r->key, r->key_size);
    fputs(" value ", stdout);
    print_text(r->value, r->value_size);
    putchar('\n');
}

static void print_journal(void *data, const struct inspect_journal *j)
{
    if (as_json(data)) {
        print_json(
            json_pack("{s:s, s:s, s:s*}", "kind", "journal_file", "path", j->path, "same_as", j->same_as));
        return;
    }
    printf("%sjournal %s%s%s%s\n", cli_colour(stdout, CLI_BOLD), j->path, cli_colour(stdout, CLI_PLAIN),
           j->same_as != NULL ? ": the same as " : "", j->same_as != NULL ? j->same_as : "");
}

static void add_wal_state(json_t *object, const struct journal_wal *w)
{
    json_object_del(object, "group");
    json_object_set_new(object, "id", json_sprintf("%016" PRIx64, w->id));
    json_object_set_new(object, "file_bytes", json_integer((json_int_t)w->file_bytes));
    json_object_set_new(object, "first_file", json_integer((json_int_t)w->first_file));
    json_object_set_new(object, "end_file", json_integer((json_int_t)w->end_file));
    json_object_set_new(object, "first_frame", json_integer((json_int_t)w->first_frame));
    json_object_set_new(object, "synced_frame", json_integer((json_int_t)w->synced_frame));
    json_object_set_new(object, "damaged", json_boolean(w->is_damaged));
}

static void print_wal_state(const struct journal_wal *w)
{
    if (w->first_file < w->end_file)
        printf(" files %" PRIu64 "-%" PRIu64 " first frame %" PRIu64 " synced frame %" PRIu64, w->first_file,
               w->end_file - 1, w->first_frame, w->synced_frame);
    else
        fputs(w->is_damaged ? " no files, the last ones were corrupt" : " no files", stdout);
}

static void print_journal_record_json(const struct inspect_journal_record *r)
{
    json_t *object = json_pack("{s:s, s:s, s:I, s:I, s:I}", "kind", "journal", "record",
                               inspect_journal_type_name(r->type), "position", (json_int_t)r->position,
                               "frame", (json_int_t)r->frame, "group", (json_int_t)r->raft_group_id);
    if (r->type == INSPECT_JOURNAL_HARD_STATE) {
        json_object_set_new(object, "term", json_integer((json_int_t)r->term));
        json_object_set_new(object, "vote", json_integer((json_int_t)r->vote));
    } else if (r->type == INSPECT_JOURNAL_DURABLE_INDEX) {
        json_object_set_new(object, "index", json_integer((json_int_t)r->recorded_durable_index));
    } else if (r->type == INSPECT_JOURNAL_FETCHED) {
        json_object_set_new(object, "index", json_integer((json_int_t)r->fetched_from));
    } else if (r->type == INSPECT_JOURNAL_COMMIT) {
        json_object_set_new(object, "index", json_integer((json_int_t)r->commit_index));
        json_object_set_new(object, "term", json_integer((json_int_t)r->commit_term));
    } else if (r->type == INSPECT_JOURNAL_MARK) {
        json_object_set_new(object, "mark", json_string(r->mark));
    } else if (r->type == INSPECT_JOURNAL_CLEANING) {
        json_object_set_new(object, "cleaned_offset", json_integer(r->cleaned_offset));
        json_object_set_new(object, "horizon_offset", json_integer(r->horizon_offset));
        json_object_set_new(object, "purged_offset", json_integer(r->purged_offset));
    } else if (r->type == INSPECT_JOURNAL_INCARNATION) {
        json_object_set_new(object, "incarnation", json_sprintf("%016" PRIx64, r->wal_incarnation));
    } else if (r->type == INSPECT_JOURNAL_MEMBERS) {
        json_object_set_new(object, "index", json_integer((json_int_t)r->members.index));
        json_object_set_new(object, "term", json_integer((json_int_t)r->members.term));
        json_object_set_new(object, "only_voter", json_boolean(r->members.is_only_voter));
    } else if (r->type == INSPECT_JOURNAL_WAL) {
        add_wal_state(object, &r->wal);
    } else if (r->type == INSPECT_JOURNAL_CORRUPT) {
        json_object_set_new(object, "corrupt", json_boolean(r->corrupt));
        if (r->wiped)
            json_object_set_new(object, "wiped", json_true());
        if (r->known_end_index != 0) {
            json_object_set_new(object, "end_term", json_integer((json_int_t)r->known_end_term));
            json_object_set_new(object, "end_index", json_integer((json_int_t)r->known_end_index));
            json_object_set_new(object, "frozen", json_boolean(r->is_frozen));
        }
    }
    print_json(object);
}

static void print_journal_record(void *data, const struct inspect_journal_record *r)
{
    if (as_json(data)) {
        print_journal_record_json(r);
        return;
    }
    printf("  @%-10" PRIu64 " frame %-6" PRIu64, r->position, r->frame);
    if (r->type != INSPECT_JOURNAL_WAL && r->type != INSPECT_JOURNAL_CORRUPTION_TIME &&
        r->type != INSPECT_JOURNAL_ERASURE_TIME)
        printf(" group %-6" PRIu64, r->raft_group_id);
    printf(" %s", inspect_journal_type_name(r->type));
    switch (r->type) {
    case INSPECT_JOURNAL_HARD_STATE:
        printf(" term %" PRIu64 " vote %" PRIu64, r->term, r->vote);
        break;
    case INSPECT_JOURNAL_SNAPSHOT:
        printf(" %zu bytes", r->snapshot_size);
        break;
    case INSPECT_JOURNAL_DURABLE_INDEX:
        printf(" index %" PRIu64, r->recorded_durable_index);
        break;
    case INSPECT_JOURNAL_CORRUPT:
        fputs(r->wiped ? " yes, disk replaced" : r->corrupt ? " yes" : " no", stdout);
        if (r->known_end_index != 0)
            printf(" end term %" PRIu64 " index %" PRIu64 "%s", r->known_end_term, r->known_end_index,
                   r->is_frozen ? ", frozen" : "");
        break;
    case INSPECT_JOURNAL_FETCHED:
        printf(" from index %" PRIu64, r->fetched_from);
        break;
    case INSPECT_JOURNAL_COMMIT:
        printf(" index %" PRIu64 " term %" PRIu64, r->commit_index, r->commit_term);
        break;
    case INSPECT_JOURNAL_MARK:
        printf(" %s", r->mark);
        break;
    case INSPECT_JOURNAL_CLEANING:
        printf(" cleaned %" PRId64 " horizon %" PRId64 " purged %" PRId64, r->cleaned_offset,
               r->horizon_offset, r->purged_offset);
        break;
    case INSPECT_JOURNAL_INCARNATION:
        printf(" %016" PRIx64, r->wal_incarnation);
        break;
    case INSPECT_JOURNAL_MEMBERS:
        printf(" index %" PRIu64 " term %" PRIu64 "%s", r->members.index, r->members.term,
               r->members.is_only_voter ? ", only voter" : "");
        break;
    case INSPECT_JOURNAL_WAL:
        print_wal_state(&r->wal);
        break;
    case INSPECT_JOURNAL_DOUBT:
        if (r->doubt_index == UINT64_MAX)
            printf(" lost tail, synced up to index %" PRIu64, r->synced_index);
        else
            printf(" up to term %" PRIu64 " index %" PRIu64, r->doubt_term, r->doubt_index);
        break;
    case INSPECT_JOURNAL_SCRUB:
    case INSPECT_JOURNAL_CUT:
    case INSPECT_JOURNAL_HOLDING:
    case INSPECT_JOURNAL_CORRUPTION_TIME:
    case INSPECT_JOURNAL_ERASURE_TIME:
    case INSPECT_JOURNAL_DELETE:
        break;
    }
    putchar('\n');
}

static void print_wal_file(void *data, const char *path)
{
    if (as_json(data))
        print_json(json_pack("{s:s, s:s}", "kind", "wal_file", "path", path));
    else
        printf("%swal %s%s\n", cli_colour(stdout, CLI_BOLD), path, cli_colour(stdout, CLI_PLAIN));
}

static void print_wal_frame(void *data, const struct wal_frame *f)
{
    if (as_json(data)) {
        print_json(json_pack("{s:s, s:I, s:I, s:I, s:I}", "kind", "wal_frame", "position",
                             (json_int_t)f->position, "frame", (json_int_t)f->number, "records",
                             (json_int_t)f->record_count, "bytes", (json_int_t)f->record_bytes));
        return;
    }
    printf("frame %" PRIu64 " @%" PRIu32 ": records %" PRIu32 " size %" PRIu32 "\n", f->number, f->position,
           f->record_count, f->record_bytes);
}

static void print_wal_record(void *data, const struct wal_record *r, bool crc_ok)
{
    if (as_json(data)) {
        print_json(json_pack("{s:s, s:I, s:o, s:I, s:I, s:I, s:I, s:b}", "kind", "wal_record", "group",
                             (json_int_t)r->raft_group_id, "incarnation",
                             json_sprintf("%016" PRIx64, r->incarnation), "segment",
                             (json_int_t)r->segment_index, "position", (json_int_t)r->position, "last_index",
                             (json_int_t)r->last_index, "bytes", (json_int_t)r->size, "crc_ok", crc_ok));
        return;
    }
    printf(" group %" PRIu64 " incarnation %016" PRIx64 " segment %" PRIu64 " @%" PRIu64
           " last index %" PRIu64 " size %" PRIu32 "%s\n",
           r->raft_group_id, r->incarnation, r->segment_index, r->position, r->last_index, r->size,
           crc_ok ? "" : " CRC MISMATCH");
}

static void print_problem(void *data, const struct inspect_problem *p)
{
    const struct printer *printer = data;
    bool is_corrupt = p->severity == INSPECT_CORRUPTION;
    FILE *out = printer->problems_only ? stdout : stderr;
    if (printer->json) {
        print_json(json_pack("{s:s, s:s, s:I, s:s}", "kind", is_corrupt ? "damage" : "note", "path", p->path,
                             "position", (json_int_t)p->position, "message", p->message));
        return;
    }
    fprintf(out, "%s%s%s %s at %" PRIu64 ": %s\n", cli_colour(out, is_corrupt ? CLI_RED : CLI_YELLOW),
            is_corrupt ? "corruption" : "note", cli_colour(out, CLI_PLAIN), p->path, p->position, p->message);
}

static void print_summary(const struct printer *p, const struct inspect_summary *s)
{
    char bytes[32];
    if (p->json) {
        printf("{\"kind\":\"summary\",\"segments\":%" PRIu64 ",\"batches\":%" PRIu64
               ",\"control_batches\":%" PRIu64 ",\"records\":%" PRIu64 ",\"bytes\":%" PRIu64
               ",\"journal_records\":%" PRIu64 ",\"wal_records\":%" PRIu64 ",\"notes\":%" PRIu64
               ",\"damages\":%" PRIu64 "}\n",
               s->segments, s->batches, s->control_batches, s->records, s->bytes, s->journal_records,
               s->wal_records, s->notes, s->corruptions);
        return;
    }
    printf("%" PRIu64 " segments, %" PRIu64 " batches (%" PRIu64 " of them control), %" PRIu64
           " records, %" PRIu64 " journal records, %" PRIu64 " WAL records, %s; %s%" PRIu64
           " corrupt regions%s, %" PRIu64 " notes\n",
           s->segments, s->batches, s->control_batches, s->records, s->journal_records, s->wal_records,
           cli_bytes(bytes, sizeof(bytes), s->bytes),
           cli_colour(stdout, s->corruptions > 0 ? CLI_RED : CLI_GREEN), s->corruptions,
           cli_colour(stdout, CLI_PLAIN), s->notes);
}

static int inspect(const struct cli_command *self, const char *path, struct printer *printer,
                   const struct inspect_callbacks *callbacks)
{
    struct error error;
    struct inspect_summary summary = {0};
    struct env *env = env_uv_create(0);
    int status = inspect_path(env, path, callbacks, printer, &summary, &error);
    env_destroy(env);
    if (status != 0) {
        cli_error(self, "%s", error_describe(&error));
        return CLI_FAILED;
    }
    print_summary(printer, &summary);
    return summary.corruptions > 0 ? CLI_DATA_LOSS : CLI_OK;
}

static int dump(const struct cli_command *self, int argc, char **argv)
{
    struct printer printer = {false, false, false};
    struct cli_option options[] = {
        {"records", 0, CLI_FLAG, &printer.records, NULL, "also print each record's key and value", 0, 0},
        {"json", 0, CLI_FLAG, &printer.json, NULL, "print one line of JSON per item", 0, 0},
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, 1);
    if (status != CLI_OK) {
        return status;
    }

    struct inspect_callbacks callbacks = {.identity = print_identity,
                                          .segment = print_segment,
                                          .batch = print_batch,
                                          .record = printer.records ? print_record : NULL,
                                          .journal = print_journal,
                                          .journal_record = print_journal_record,
                                          .wal_file = print_wal_file,
                                          .wal_frame = print_wal_frame,
                                          .wal_record = print_wal_record,
                                          .problem = print_problem};
    return inspect(self, rest[0], &printer, &callbacks);
}

static int verify(const struct cli_command *self, int argc, char **argv)
{
    struct printer printer = {false, false, true};
    struct cli_option options[] = {
        {"json", 0, CLI_FLAG, &printer.json, NULL, "print one line of JSON per problem, and a summary", 0, 0},
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 1, &count, 1);
    if (status != CLI_OK) {
        return status;
    }

    struct inspect_callbacks callbacks = {.problem = print_problem};
    return inspect(self, rest[0], &printer, &callbacks);
}

const struct cli_command log_commands[] = {
    {
        .name = "log dump",
        .arguments = "PATH",
        .summary = "Print a node's segments, write-ahead log and journal",
        .examples = "  flotilla log dump /var/lib/flotilla/groups/0000000000000005\n"
                    "  flotilla log dump --records .flotilla/node-1/data/groups/0000000000000005\n"
                    "  flotilla log dump --json /var/lib/flotilla/wal",
        .run = dump,
    },
    {
        .name = "log verify",
        .arguments = "PATH",
        .summary = "Check a node's files for corruption; exit status 4 if any is found",
        .examples = "  flotilla log verify .flotilla/node-1/data",
        .run = verify,
    },
    {0},
};
