/* Encodes and decodes items; see subject_item.h. */
#include "node/frontend/nats/subjects/subject_item.h"
#include "node/security/acl_table.h"
#include "proto/subject_literal.h"

bool subject_envelope_is_valid(const struct subject_envelope *e)
{
    const struct subject_message *m = &e->message;
    return subject_literal_is_valid(e->address) &&
           (m->subject == e->address || subject_literal_is_valid(m->subject)) &&
           (m->reply == NULL || subject_pattern_is_valid(m->reply)) && m->headers_size <= m->size &&
           (e->queue == NULL || strlen(e->queue) < ACL_SCOPED_NAME_SIZE) && e->hops <= SUBJECT_HOPS_MAX &&
           (e->groups_size == 0 || e->groups[e->groups_size - 1] == '\0');
}

static void put_string(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text) + 1);
}

static void put_block(struct bytes *out, const void *data, size_t size)
{
    bytes_put_u32(out, (uint32_t)size);
    if (size > 0)
        bytes_append(out, data, size);
}

static void put_envelope(struct bytes *out, const struct subject_envelope *e)
{
    const struct subject_message *m = &e->message;
    put_string(out, e->address);
    put_string(out, m->subject != e->address ? m->subject : "");
    put_string(out, m->reply != NULL ? m->reply : "");
    put_block(out, e->groups, e->groups_size);
    bytes_put_u32(out, (uint32_t)m->headers_size);
    put_block(out, m->data, m->size);
}

void subject_item_encode(struct bytes *out, const struct subject_item *item)
{
    bytes_put_u8(out, (uint8_t)item->type);
    switch (item->type) {
    case SUBJECT_ITEM_INTEREST:
    case SUBJECT_ITEM_FULL_INTEREST:
    case SUBJECT_ITEM_LAGGING_INTEREST:
        put_string(out, item->interest.key.pattern);
        put_string(out, item->interest.key.group);
        put_string(out, item->interest.key.user);
        put_string(out, item->interest.key.roles);
        put_string(out, item->interest.key.host);
        bytes_put_u32(out, item->interest.count);
        break;
    case SUBJECT_ITEM_MESSAGE:
    case SUBJECT_ITEM_PUSHED_MESSAGE:
    case SUBJECT_ITEM_REROUTED_MESSAGE:
        put_envelope(out, &item->envelope);
        if (item->type != SUBJECT_ITEM_MESSAGE)
            put_string(out, item->envelope.queue != NULL ? item->envelope.queue : "");
        if (item->type == SUBJECT_ITEM_REROUTED_MESSAGE)
            bytes_put_u8(out, item->envelope.hops);
        break;
    case SUBJECT_ITEM_SYNC:
    case SUBJECT_ITEM_SYNCED:
        bytes_put_u64(out, item->version);
        break;
    }
}

/* Returns `if_empty` also after a failure. */
static const char *read_string(struct reader *r, const char *if_empty)
{
    const char *text = (const char *)reader_bytes(r, strnlen((const char *)r->at, reader_left(r)) + 1);
    return text != NULL && text[0] != '\0' ? text : if_empty;
}

static const void *read_block(struct reader *r, size_t *size)
{
    *size = reader_u32(r);
    return reader_bytes(r, *size);
}

static void read_envelope(struct reader *r, struct subject_envelope *e)
{
    e->address = read_string(r, "");
    e->message.subject = read_string(r, e->address);
    e->message.reply = read_string(r, NULL);
    e->groups = read_block(r, &e->groups_size);
    e->message.headers_size = reader_u32(r);
    e->message.data = read_block(r, &e->message.size);
}

bool subject_item_decode(struct reader *r, struct subject_item *item)
{
    item->type = reader_u8(r);
    switch (item->type) {
    case SUBJECT_ITEM_INTEREST:
    case SUBJECT_ITEM_FULL_INTEREST:
    case SUBJECT_ITEM_LAGGING_INTEREST:
        item->interest.key.pattern = read_string(r, "");
        item->interest.key.group = read_string(r, "");
        item->interest.key.user = read_string(r, "");
        item->interest.key.roles = read_string(r, "");
        item->interest.key.host = read_string(r, "");
        item->interest.count = reader_u32(r);
        return !r->failed && interest_key_is_valid(&item->interest.key);
    case SUBJECT_ITEM_MESSAGE:
    case SUBJECT_ITEM_PUSHED_MESSAGE:
    case SUBJECT_ITEM_REROUTED_MESSAGE:
        read_envelope(r, &item->envelope);
        item->envelope.queue = item->type == SUBJECT_ITEM_MESSAGE
                                   ? NULL
                                   : read_string(r, item->type == SUBJECT_ITEM_PUSHED_MESSAGE ? "" : NULL);
        item->envelope.hops = item->type == SUBJECT_ITEM_REROUTED_MESSAGE ? reader_u8(r) : 0;
        return !r->failed && subject_envelope_is_valid(&item->envelope);
    case SUBJECT_ITEM_SYNC:
    case SUBJECT_ITEM_SYNCED:
        item->version = reader_u64(r);
        return !r->failed;
    }
    return false;
}
