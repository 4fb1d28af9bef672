/* Redrives into attached queues (decision 31).
 *
 * A copy in the topic would reach its other readers, and one in another log would have no order with the
 * messages of its key. The queue therefore reopens the record in which the message died, and rejects the
 * letter if the topic no longer has it. The content of an edited letter stays in the queue's state.
 *
 * A rejection is replicated, because a repeated frame must not store a letter that its source has taken back.
 * One flag for each source suffices: the letters since the start of a frame are all stored or all rejected,
 * and the source starts a frame behind them only after it has committed their result. */
#include "node/queue/move/mover_internal.h"

#include "proto/error.h"
#include "proto/queue/edit.h"
#include "proto/queue/position.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

enum { LETTERS_PER_PLAN = 512 };

/* A frame whose records the log may have to load first. */
struct reopening {
    struct list node;
    struct queue_peer sender;
    uint64_t source_log_id, first_sequence, queue_id;
    struct slice batch;
};

static bool read_position(const struct record *letter, uint32_t *partition, int64_t *offset)
{
    char text[MESSAGE_POSITION_SIZE];
    const struct record_header *h = message_header(letter, HEADER_DEAD_POSITION);
    if (h == NULL || h->value_size == 0 || h->value_size >= sizeof text)
        return false;
    snprintf(text, sizeof text, "%.*s", (int)h->value_size, (const char *)h->value);
    return message_position_parse(text, partition, offset);
}

struct redrive_route redrive_route_of(const struct metadata *m, const struct queue_meta *target,
                                      const struct record *message)
{
    uint32_t partition;
    int64_t offset;
    if (target->storage != QUEUE_ATTACHED)
        return (struct redrive_route){0};
    const bool has_new_key = message_header(message, HEADER_WAS_KEY) != NULL;
    const struct record_header *origin = message_header(message, HEADER_DEAD_QUEUE);
    if (!has_new_key && origin != NULL && origin->value_size == strlen(target->name) &&
        memcmp(origin->value, target->name, origin->value_size) == 0 &&
        read_position(message, &partition, &offset) && partition < queue_partition_count(m, target))
        return (struct redrive_route){.reopening_log_id = queue_log_id(m, target, partition)};
    if (!queue_inbox_breaks_order(target, message))
        return (struct redrive_route){0};
    return (struct redrive_route){
        .rejection = has_new_key
                         ? "it is attached to a topic, in which the key cannot change"
                         : "it is attached to a topic, and the message names no record that died there"};
}

/* ---- the target ---- */

static void destroy(struct reopening *r)
{
    list_remove(&r->node);
    slice_unref(&r->batch);
    free(r);
}

void move_reopen_add(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                     const struct slice *batch)
{
    LIST_FOR_EACH (node, &m->reopenings) {
        if (LIST_ITEM(node, struct reopening, node)->source_log_id == frame->move->source_log_id) {
            destroy(LIST_ITEM(node, struct reopening, node));
            break;
        }
    }
    struct reopening *r = memory_alloc(sizeof(*r));
    *r = (struct reopening){.sender = from,
                            .source_log_id = frame->move->source_log_id,
                            .first_sequence = frame->move->first_sequence,
                            .queue_id = frame->queue_id,
                            .batch = slice_ref(*batch)};
    list_push(&m->reopenings, &r->node);
    mover_wake(m);
}

/* Returns 0 if the letter is stored or rejected, RECORD_LOADING, or the error for the source. */
static int decide(struct mover *m, const struct reopening *r, uint64_t sequence, const struct record *letter)
{
    uint32_t partition;
    int64_t offset;
    if (!read_position(letter, &partition, &offset))
        return ERR_CORRUPT;
    const struct move_source *source = move_table_source(&m->ahead, r->source_log_id);
    const bool continues = source != NULL && source->sequence >= r->first_sequence;
    letter_compose(&m->letter, &(struct letter_input){.record = letter,
                                                      .departure = &(struct departure){0},
                                                      .envelope = &(struct slice){0}});
    int status = m->engine.reopen(m->engine.data, r->queue_id, offset, &m->letter.record,
                                  continues && source->is_rejected);
    const bool is_rejected = status == ERR_NOT_FOUND;
    if (status != 0 && !is_rejected)
        return status;
    if (continues && is_rejected != source->is_rejected)
        return ERR_OVERLOADED;
    move_put_source(&m->operations, r->source_log_id, sequence, is_rejected);
    mover_apply_ahead(m);
    return 0;
}

static int decide_all(struct mover *m, const struct reopening *r, unsigned *letters_left)
{
    const uint64_t decided = move_table_source_sequence(&m->ahead, r->source_log_id);
    struct batch_reader reader;
    int status = batch_reader_init(&reader, r->batch.data, r->batch.size, BATCH_MAX_SIZE);
    ASSERT(status == 0); /* The batch has been validated. */
    struct record letter;
    for (uint64_t sequence = r->first_sequence; status == 0 && batch_reader_next(&reader, &letter) == 1;
         sequence++) {
        if (sequence <= decided)
            continue;
        if (*letters_left == 0) {
            mover_wake(m);
            status = RECORD_LOADING;
        } else if ((status = decide(m, r, sequence, &letter)) == 0) {
            /* A state entry has room for only one edit. */
            *letters_left = message_header(&letter, HEADER_EDIT) != NULL ? 0 : *letters_left - 1;
        }
    }
    batch_reader_close(&reader);
    return status;
}

void move_reopen_plan(struct mover *m)
{
    unsigned letters_left = LETTERS_PER_PLAN;
    for (struct list *node = list_first(&m->reopenings), *next; node != &m->reopenings; node = next) {
        next = node->next;
        struct reopening *r = LIST_ITEM(node, struct reopening, node);
        int status = decide_all(m, r, &letters_left);
        if (status != RECORD_LOADING) {
            move_receive_respond(m, r->sender, r->source_log_id, status);
            destroy(r);
        }
    }
}

void move_reopen_stop(struct mover *m)
{
    while (!list_empty(&m->reopenings))
        destroy(LIST_ITEM(list_first(&m->reopenings), struct reopening, node));
}
