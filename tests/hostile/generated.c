/* Chooses the values of the variants, and sends their frames. */
#include "tests/hostile/generated.h"
#include "proto/batch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <fnmatch.h>

/* Generating a request is slow, so a frame has placeholders that get new values whenever it is sent. */
#define NEW_NAME          "aaaaaaaa"
#define NEW_NUMBER_VARINT "\x81\x81\x81\x81\x81\x81\x81\x81"
#define NEW_NUMBER        INT64_C(0x0102040810204081)

enum { SIZES = 4, PLACEHOLDER_SIZE = 8, VARIANTS_MAX = 256 };

struct frames {
    unsigned fields;
    uint32_t serial;
    struct slice variants[VARIANTS_MAX];
};

const char *generated_shape_name(unsigned type, unsigned shape)
{
    static const char *const names[SHAPES + 1] = {"small", "distinct", "many",         "many-distinct",
                                                  "long",  "largest",  "large-batches"};
    (void)type;
    return names[shape];
}

void generated_prepare(struct attack *a)
{
    struct client *admin = &a->node->admin;
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    if (a->shape != SHAPE_LARGE_BATCHES || !a->has_rights)
        return;
    create_configured_topic(admin, "large", 1, 1, "'max.message.bytes': '40000000'", a->topic_id);
    request.topic_id = topic_id_field(a->topic_id);
    request.acks = -1;
    request.timeout_ms = 9000;
    /* The second batch pushes the first out of the cache. */
    for (size_t size = 32 * MIB; size >= 4 * MIB; size /= 8) {
        struct bytes batch = world_batch(a->node, 1, size, BATCH_NONE);
        const Flotilla__ProduceResponse *response =
            client_call(admin, FRAME_PRODUCE, &request.base, batch.data, batch.size,
                        &flotilla__produce_response__descriptor);
        assert_int_equal(response->status->error, 0);
        bytes_close(&batch);
    }
}

/* ---- values ---- */

static bool matches(const char *name, const char *pattern)
{
    return fnmatch(pattern, name, FNM_EXTMATCH | FNM_CASEFOLD) == 0;
}

static struct variant *variant_of(struct generator *g)
{
    return container_of(g, struct variant, generator);
}

static bool has_new_names(const struct attack *a)
{
    return a->shape == SHAPE_DISTINCT || a->shape == SHAPE_MANY_DISTINCT || a->shape == SHAPE_LONG;
}

static bool has_many(const struct attack *a)
{
    return a->shape == SHAPE_MANY || a->shape == SHAPE_MANY_DISTINCT;
}

static int64_t choose_number(struct generator *g, const char *name, int64_t usual)
{
    const struct variant *v = variant_of(g);
    if (matches(name, "@(subscription|sender|receiver)"))
        return has_new_names(v->attack) ? NEW_NUMBER : usual;
    if (matches(name, "@(*max_bytes|credit_bytes|bytes|max_wait_ms|max_records|batch_size|*_limit)") ||
        (matches(name, "min_bytes") && v->is_alternate))
        return INT32_MAX;
    if (matches(name, "@(prefetch|max_messages)"))
        return 1000;
    if (matches(name, "*timeout_ms"))
        return 60000;
    if (matches(name, "@(all_topics|reports_owned)"))
        return v->is_alternate;
    if (matches(name, "generation_id*"))
        return -1;
    if (matches(name, "partitions"))
        return 0;
    if (matches(name, "num_partitions"))
        return 1 << (2 * v->size);
    return matches(name, "count") && v->records > 0 ? v->records : usual;
}

static struct kafka_string choose_text(struct generator *g, const char *type, const char *name,
                                       struct kafka_string usual)
{
    static const size_t sizes[SIZES] = {240, 4000, INT16_MAX, HOSTILE_MESSAGE_BYTES};
    struct variant *v = variant_of(g);
    const char *own_name = has_new_names(v->attack) ? NEW_NAME : HOSTILE_TOPIC;
    if (v->attack->shape == SHAPE_LONG && v->candidates++ == v->field) {
        size_t size = min_size(sizes[v->size], type[0] != '\0' ? v->text_max : SIZE_MAX);
        char *text = memset(arena_alloc(&g->arena, size + 1), 'x', size);
        text[size] = '\0';
        return kafka_string_of(memcpy(text, NEW_NAME, PLACEHOLDER_SIZE));
    }
    if (matches(name, "@(queue|routing_key)"))
        return kafka_string_of(HOSTILE_QUEUE);
    if (matches(name, "subscribed_topic_names") && v->is_alternate)
        return kafka_string_of("wide");
    if (v->attack->shape == SHAPE_LARGE_BATCHES && matches(name, "@(name|topic)"))
        return kafka_string_of("large");
    if (matches(name, "operation"))
        return kafka_string_of("listTopics");
    if (matches(name, "member_id") && matches(type, "@(*share*|*consumer_*|JoinGroupRequest)"))
        return kafka_string_of(NEW_NAME);
    if (matches(name, "group_id") && matches(type, "*share*") && !has_new_names(v->attack))
        return kafka_string_of("sharing");
    if (matches(name, "*transactional_id?(s)") && !matches(type, "@(*produce_request|Produce*|Commit*)"))
        return kafka_string_of(own_name);
    if (matches(name, "@(group?(s|_id|_ids|s_names)|?(coordinator_)key?(s))") ||
        (matches(name, "name") && matches(type, "*@(create_topics|metadata)_request_topic")))
        return kafka_string_of(own_name);
    return usual;
}

static int32_t choose_count(struct generator *g, const char *name, bool is_nullable)
{
    struct variant *v = variant_of(g);
    if (has_many(v->attack) && v->candidates++ == v->field)
        return v->elements;
    /* An element of these would make the request invalid. */
    if (matches(name, "@(assignments|configs|forgotten*|acknowledgement_batches|owned|topic_partitions)") &&
        (v->attack->shape == SHAPE_SMALL || !v->is_alternate))
        return 0;
    return is_nullable && v->is_alternate && !has_new_names(v->attack) ? KAFKA_NULL : 1;
}

static struct kafka_bytes choose_batch(struct generator *g)
{
    struct variant *v = variant_of(g);
    bool is_long = v->attack->shape == SHAPE_LONG, is_compressed = is_long && v->is_alternate && v->size == 0;
    size_t value_bytes = is_long ? HOSTILE_MESSAGE_BYTES : 1;
    /* A batch inside a repeated element stays small. */
    bool is_enlarged = has_many(v->attack) && v->candidates++ == v->field;
    v->records = is_enlarged ? 4096u >> v->size : is_compressed ? 16 : 1;
    struct bytes batch =
        world_batch(v->attack->node, v->records, value_bytes, is_compressed ? BATCH_LZ4 : BATCH_NONE);
    return (struct kafka_bytes){batch.data, (int32_t)batch.size};
}

/* ---- frames ---- */

static struct slice build(const struct attack *a, struct frames *f, unsigned index, variant_encoder *encode)
{
    static const struct generator_choices choices = {choose_number, choose_text, choose_count, choose_batch};
    static const int32_t elements[SIZES] = {60, 1000, 4000, 32000};
    struct variant v = {.generator = {.choices = &choices},
                        .attack = a,
                        .is_alternate = index % 2 == 0,
                        .size = index / 2 % SIZES,
                        .field = index / 2 / SIZES,
                        .text_max = SIZE_MAX,
                        .elements = elements[index / 2 % SIZES]};
    memcpy(v.generator.topic_id, a->topic_id, sizeof(a->topic_id));
    arena_init(&v.generator.arena, 64 * MIB);
    struct bytes frame;
    while ((frame = encode(&v)).size == 0) {
        assert_true(v.elements > 1);
        v.elements /= 2;
        v.candidates = 0;
    }
    arena_close(&v.generator.arena);
    f->fields = (unsigned)max_u64(f->fields, v.candidates);
    return (struct slice){NULL, frame.data, frame.size};
}

static void replace_placeholders(struct slice frame, const char *placeholder, uint32_t *serial)
{
    unsigned char *at = frame.data, *end = at + frame.size;
    while ((at = memmem(at, (size_t)(end - at), placeholder, PLACEHOLDER_SIZE)) != NULL) {
        ++*serial;
        for (unsigned i = 0; i < PLACEHOLDER_SIZE; i++, at++)
            *at = (unsigned char)(*at + (*serial >> (4 * i) & 15));
    }
}

size_t generated_send(struct attacker *c, variant_encoder *encode)
{
    struct attack *a = c->attack;
    if (a->state == NULL)
        a->state = memory_dup(&(struct frames){.fields = 1}, sizeof(struct frames));
    struct frames *f = a->state;
    /* The step is prime, so that the first connections already cover all fields. */
    unsigned index = a->shape == SHAPE_LARGEST ? 0 : c->index * 19 % (2 * SIZES * f->fields);
    assert_true(index < VARIANTS_MAX);
    if (f->variants[index].size == 0)
        f->variants[index] = build(a, f, index, encode);
    struct slice frame = f->variants[index];
    if (has_new_names(a) || a->shape == SHAPE_SMALL || a->shape == SHAPE_LARGE_BATCHES) {
        frame = slice_copy(frame.data, frame.size);
        replace_placeholders(frame, NEW_NAME, &f->serial);
        replace_placeholders(frame, NEW_NUMBER_VARINT, &f->serial);
    }
    wire_send(c->wire, frame);
    return frame.size;
}
