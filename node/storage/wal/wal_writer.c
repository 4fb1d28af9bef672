/* Collects the clients' records into frames, and writes one frame at a time (group commit). */
#include "node/base/assert.h"
#include "node/env/compute.h"
#include "node/env/sabotage.h"
#include "node/storage/io_error.h"
#include "node/storage/wal/wal_internal.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum {
    /* A larger append is synced in its segment, so its bytes are written only once (decision 1). */
    RECORD_MAX_BYTES = 64 * 1024,
    RECORDS_PER_FILE_MIN = 8,
    BACKLOG_MAX_BYTES = 512 * 1024, /* Up to this much of each file stays unused. */
    FRAME_BYTES = 2 * 1024 * 1024,  /* No record is added to a frame that has this many bytes. */
};

void wal_writer_init(struct wal *w)
{
    bytes_init(&w->writer.records);
    bytes_init(&w->writer.bytes);
    bytes_init(&w->writer.directory);
    list_init(&w->writer.clients);
}

void wal_writer_close(struct wal *w)
{
    wal_file_close(w->options.env, &w->writer.file);
    bytes_close(&w->writer.records);
    bytes_close(&w->writer.bytes);
    bytes_close(&w->writer.directory);
    w->writer = (struct wal_writer){0};
    wal_writer_init(w);
}

size_t wal_writer_record_max(const struct wal *w)
{
    uint64_t share = w->files.bytes / RECORDS_PER_FILE_MIN;

    return share < RECORD_MAX_BYTES ? (size_t)share : RECORD_MAX_BYTES;
}

size_t wal_backlog_max(const struct wal *w)
{
    return (size_t)min_u64(w->files.bytes / WAL_BACKLOGS_PER_FILE_MIN, BACKLOG_MAX_BYTES);
}

bool wal_writer_has_room(const struct wal *w)
{
    struct wal_frame larger = w->writer.frame;

    larger.record_count += WAL_CLIENT_RECORDS;
    larger.record_bytes += (uint32_t)wal_backlog_max(w);
    return larger.file != 0 && wal_frame_end(&larger) <= w->files.bytes;
}

/* ---- collecting ---- */

void wal_client_init(struct wal_client *client, const struct wal_client_callbacks *callbacks)
{
    *client = (struct wal_client){.callbacks = callbacks};
    list_init(&client->node);
    list_init(&client->pin_node);
    list_init(&client->age_node);
}

void wal_submit(struct wal *w, struct wal_client *client)
{
    ASSERT(!wal_client_is_busy(client));
    list_push(&w->queue, &client->node);
    wal_wake(w);
}

uint64_t wal_add_record(struct wal *w, struct wal_client *client, const struct wal_record *record)
{
    struct wal_writer *writer = &w->writer;
    struct wal_record empty = *record;

    ASSERT(!writer->is_running && (wal_client_is_busy(client) || wal_writer_has_room(w)));
    empty.size = 0;
    bytes_append(&writer->records, &empty, sizeof(empty));
    writer->frame.record_count++;
    if (!wal_client_is_busy(client))
        list_push(&writer->clients, &client->node);
    if (client->pinned_frame == 0)
        wal_move_pin(w, client, writer->frame.number);
    return writer->frame.number;
}

static struct wal_record *records_of(const struct wal_writer *writer)
{
    return (void *)writer->records.data;
}

void wal_add_bytes(struct wal *w, const void *data, size_t size)
{
    struct wal_writer *writer = &w->writer;
    struct wal_record *record = &records_of(writer)[writer->frame.record_count - 1];

    ASSERT(record->size + size <= wal_backlog_max(w));
    bytes_append(&writer->bytes, data, size);
    record->size += (uint32_t)size;
    writer->frame.record_bytes += (uint32_t)size;
}

static struct wal_client *pop_client(struct list *clients)
{
    struct wal_client *client = LIST_ITEM(list_first(clients), struct wal_client, node);

    list_remove(&client->node);
    return client;
}

/* Returns true if the next client need not wait: the frame has room for it, or the WAL is unavailable. */
static bool may_collect(struct wal *w)
{
    if (env_sabotaged(w->options.env, SABOTAGE_WAL_FRAME_UNSHARED) && w->writer.frame.record_count > 0)
        return false;
    return wal_writer_has_room(w) ? w->writer.frame.record_bytes < FRAME_BYTES : wal_record_max(w) == 0;
}

static void switch_file(struct wal *w)
{
    struct wal_writer *writer = &w->writer;
    struct wal_file next;

    if (!wal_files_take_next(w, w->state.synced_frame + 1, &next))
        return;
    writer->has_switched_early |= wal_writer_has_room(w);
    wal_file_close(w->options.env, &writer->file);
    writer->file = next;
    writer->last_page.size = 0;
    writer->frame = (struct wal_frame){
        .wal_id = w->state.id, .file = w->state.end_file - 1, .number = w->state.synced_frame + 1};
}

/* ---- writing ---- */

static struct group_sync *syncs_of(const struct wal *w)
{
    return w->options.shared != NULL ? wal_shared_syncs(w->options.shared) : NULL;
}

static int write_and_sync(const struct wal *w, const struct env_iovec *parts, unsigned n)
{
    const struct wal_file *f = &w->writer.file;
    struct group_sync *syncs = syncs_of(w);
    uint64_t ticket = syncs != NULL ? group_sync_begin(syncs) : 0;
    uint64_t position = f->offset + w->writer.frame.position - w->writer.last_page.size;
    int status = env_file_write(f->file, parts, n, position);

    if (status != 0)
        return status;
    if (syncs != NULL)
        return group_sync_commit(syncs, w->options.env, w->options.core, f->file, ticket);
    return env_sabotaged(w->options.env, SABOTAGE_WAL_NOT_SYNCED) ? 0 : env_file_sync_frame(f->file);
}

/* Files and regions consist of whole pages, so the padding never reaches another core's frames. */
static void write_frame(struct env_work *job)
{
    static const unsigned char zeros[WAL_ALIGNMENT];
    struct wal *w = container_of(job, struct wal, writer.job);
    struct wal_writer *writer = &w->writer;
    const struct wal_frame *frame = &writer->frame;
    const unsigned char *bytes = writer->bytes.data;
    uint64_t start_ns = env_clock_ns(w->options.env);

    for (struct wal_record *r = records_of(writer); r < records_of(writer) + frame->record_count; r++) {
        r->crc = crc32c(0, bytes, r->size);
        bytes += r->size;
    }
    wal_directory_encode(&writer->directory, frame, records_of(writer));
    uint64_t padding = wal_frame_copy_position(frame) - wal_frame_bytes_position(frame) - frame->record_bytes;
    uint64_t copy_end = wal_frame_copy_position(frame) + writer->directory.size;
    const struct env_iovec parts[] = {
        {writer->last_page.bytes, writer->last_page.size}, {writer->directory.data, writer->directory.size},
        {writer->bytes.data, writer->bytes.size},          {zeros, (size_t)padding},
        {writer->directory.data, writer->directory.size},  {zeros, (size_t)(wal_frame_end(frame) - copy_end)},
        page_padding(wal_frame_end(frame), w->files.bytes)};
    const unsigned count = sizeof(parts) / sizeof(parts[0]);
    writer->status = write_and_sync(w, parts, count);
    for (unsigned i = 1; i < count - 1 && writer->status == 0; i++)
        last_page_add(&writer->last_page, parts[i].data, parts[i].size);
    writer->duration_ns = env_clock_ns(w->options.env) - start_ns;
}

static void note_synced(struct wal *w)
{
    struct wal_frame *frame = &w->writer.frame;
    uint32_t end = (uint32_t)wal_frame_end(frame);

    histogram_record(&w->stats.sync_ns, w->writer.duration_ns);
    w->stats.records += frame->record_count;
    w->stats.bytes += end - frame->position;
    w->state.synced_frame = frame->number++;
    frame->position = end;
    if (w->is_bypassed)
        LOG(w->options.logger, LOG_INFO, "the WAL is available again", "");
    w->is_bypassed = false;
}

static void fail(struct wal *w, int status)
{
    w->status = status;
    LOG(w->options.logger, LOG_ERROR, "WAL failed: this node stops", "error=%s", error_name(status));
    if (w->options.failed != NULL)
        w->options.failed(w->options.data, status);
}

static void end_frame(struct wal *w, int status)
{
    struct wal_writer *writer = &w->writer;

    bytes_clear(&writer->records);
    bytes_clear(&writer->bytes);
    writer->is_running = false;
    writer->is_invited = syncs_of(w) != NULL;
    wal_wake(w);
    while (!list_empty(&writer->clients)) {
        struct wal_client *client = pop_client(&writer->clients);
        if (client->is_relogging && status == 0)
            wal_note_relogged(w, client, w->state.synced_frame);
        client->is_relogging = false;
        client->callbacks->synced(client, status);
    }
}

static void on_recorded(struct journal_wait *wait, int status)
{
    end_frame(container_of(wait, struct wal, writer.recording), status);
}

/* A copy-on-write file system can lack the space to overwrite a file. The next frame then takes the number
 * and the position of this one, so nothing depends on the pages that the kernel may have dropped. */
static void on_written(struct env_work *job)
{
    struct wal *w = container_of(job, struct wal, writer.job);
    struct wal_writer *writer = &w->writer;
    int status = writer->status;

    if (status == 0)
        note_synced(w);
    else if (error_is_transient(status))
        wal_pause(w, status);
    else
        fail(w, status);
    writer->frame.record_count = writer->frame.record_bytes = 0;
    if (status != 0 || !writer->has_switched_early) {
        end_frame(w, status);
        return;
    }

    /* The replay takes a file for unused if its predecessor has room and its first page is unreadable. The
     * journal must therefore know of this frame before it is acknowledged. */
    writer->has_switched_early = false;
    wal_store_state(w);
    journal_wait(w->options.journal, &writer->recording, w->state_sequence, on_recorded);
}

static void on_sync_ended(struct env_post *post)
{
    struct wal *w = container_of(post, struct wal, writer.post);

    w->writer.awaits_sync = false;
    w->writer.is_invited = true;
    wal_wake(w);
}

static void check_frame(const struct wal *w)
{
    const struct wal_frame *frame = &w->writer.frame;

    /* Recovery reads only the files that the journal names, and takes a skipped number for a lost frame. */
    ASSERT(w->state.first_file <= frame->file && frame->file < w->state.end_file);
    ASSERT(frame->number == w->state.synced_frame + 1);
    /* The write repeats the last page, and must stay clear of the next core's region. */
    ASSERT(w->writer.last_page.size == frame->position % FILE_PAGE_BYTES);
    ASSERT(wal_frame_end(frame) <= w->files.bytes);
}

static void start_frame(struct wal *w)
{
    struct wal_writer *writer = &w->writer;

    if (!wal_writer_has_room(w))
        switch_file(w);
    while (!list_empty(&w->queue) && may_collect(w)) {
        struct wal_client *client = pop_client(&w->queue);
        client->callbacks->collect(client);
    }
    if (writer->frame.record_count == 0)
        return;
    wal_release_sweep(w);

    check_frame(w);
    writer->is_running = true;
    /* Checkpoints and reads may occupy all threads of env_work. */
    env_compute(w->options.env, &writer->job, write_frame, on_written);
}

/* During the sync of another core, the appends queue up as they do during this core's own. */
void wal_writer_advance(struct wal *w)
{
    struct wal_writer *writer = &w->writer;

    if (writer->is_running || writer->awaits_sync)
        return;
    if (wal_files_is_retiring(w))
        switch_file(w);
    if (!list_empty(&w->queue) && syncs_of(w) != NULL && !writer->is_invited)
        writer->awaits_sync =
            group_sync_await(syncs_of(w), w->options.env, w->options.core, &writer->post, on_sync_ended);
    if (!list_empty(&w->queue) && !writer->awaits_sync)
        start_frame(w);
    if (writer->is_invited && !writer->is_running)
        group_sync_decline(syncs_of(w), w->options.core);
    writer->is_invited = false;
}
