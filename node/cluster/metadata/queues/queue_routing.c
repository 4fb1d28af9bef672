/* Finds the queues for a message. The rules are those of AMQP 0-9-1 with RabbitMQ's extensions.
 *
 * Work that is linear in the number of bindings has no limit but that of their table. Any other test is
 * charged to the binding's creator (routing_budget.h). A binding whose test does not fit is *undecided*. */
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/binding_filter.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/metadata/queues/routing_budget.h"
#include "node/cluster/metadata/queues/subscription.h"
#include "node/selector/filter_policy.h"
#include "node/selector/selector.h"
#include "proto/amqp/conditions.h"
#include "proto/amqp/header_types.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/queue/exchange_delay.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

/* Costs in nanoseconds. */
enum {
    FOLLOW_COST = 150,
    EXCHANGE_COST = 2000, /* Includes the insertion into a large `reached`. */
    PROBE_COST = 15,      /* One step of a binary search. */
    BINDING_COST = 40,
    GUARD_COST = 500,
    HEADER_COST = 4,       /* For each header that a condition passes. */
    NESTED_BYTE_COST = 50, /* For each byte of a list or a table that becomes JSON. */
    PATTERN_WORD_COST = 3000,
    HASH_BINDING_COST = 100,
    SEARCH_COST_MAX = ROUTING_COST_MAX / 2,
    PARSE_COST_MAX = 64 * 1000 * 1000, /* Enough for a JSON body of 1 MiB. */
};

struct routing_scratch {
    size_t queue_capacity, subscription_capacity;
    struct sorted_set reached;             /* The exchanges that the message has reached, by address. */
    const struct exchange_entry **pending; /* Those of them whose bindings have not been followed yet. */
    size_t pending_count, pending_capacity;
    const struct record *record;
    struct record_sizes sizes;            /* Those of the message, once `has_sizes` is set. */
    const struct record_header *protocol; /* Its HEADER_SUBSCRIPTION_PROTOCOL, once `has_protocol` is set. */
    bool has_sizes, has_protocol;
    bool has_match;       /* A binding of the current exchange has matched. */
    uint64_t search_cost; /* Of the searches by key, which serve the bindings of all users together. */
    struct routing_budget budget;
    bool exceeds_own_budget, has_reached_default;
    struct bytes undecided; /* Pointers to bindings. */
    struct filter_input filter_input;
    struct bytes delaying;       /* Pointers to the delayed exchanges at which the message waits. */
    struct bytes prompt_queues;  /* The start of `queues` before it has left those. */
    size_t prompt_subscriptions; /* Likewise, the number of subscriptions. */
};

/* Returns false once the searches by key have cost too much. */
static bool spend(struct routing *r, uint64_t cost)
{
    r->cost += cost;
    r->scratch->search_cost += cost;
    return r->scratch->search_cost <= SEARCH_COST_MAX;
}

static void charge(struct routing *r, uint64_t creator, enum routing_work work, uint64_t cost)
{
    r->cost += cost;
    routing_budget_charge(&r->scratch->budget, creator, work, cost);
}

static void leave_undecided(struct routing *r, const struct binding_entry *b)
{
    r->scratch->has_match = true;
    bytes_append(&r->scratch->undecided, &b, sizeof b);
}

/* Charges a test of the binding. Returns false, and leaves the binding undecided, if that does not fit. */
static bool afford(struct routing *r, const struct binding_entry *b, enum routing_work work, uint64_t cost)
{
    bool fits = cost <= routing_budget_left(&r->scratch->budget, b->record->creator, work);
    if (fits)
        charge(r, b->record->creator, work, cost);
    else
        leave_undecided(r, b);
    return fits;
}

/* Returns the cost of testing a binding's arguments. */
static uint64_t test_cost(const struct binding_meta *b, const struct selector *selector,
                          struct record_sizes sizes)
{
    if (selector != NULL)
        return BINDING_COST + selector_cost(selector, sizes);
    uint64_t cost =
        BINDING_COST + b->argument_count * (HEADER_COST * (sizes.headers + 1) + sizes.other_bytes / 32);
    for (size_t i = 0; i < b->argument_count; i++) {
        const struct record_header *a = &b->arguments[i];
        if (amqp_is_condition_type((struct amqp_text){a->key, a->key_size}) &&
            amqp_text_is((struct amqp_text){(const char *)a->value, a->value_size}, AMQP_CONDITION_NESTED))
            cost += NESTED_BYTE_COST * sizes.other_bytes;
    }
    return cost;
}

static struct record_sizes message_sizes(struct routing_scratch *s)
{
    if (!s->has_sizes)
        s->sizes = record_sizes_of(s->record);
    s->has_sizes = true;
    return s->sizes;
}

/* ---- collecting destinations ---- */

static int compare_ids(const void *left, const void *right)
{
    const struct queue_meta *const *a = left, *const *b = right;
    return ((*a)->id > (*b)->id) - ((*a)->id < (*b)->id);
}

static void remove_repeats(struct routing *r)
{
    if (r->count < 2)
        return;
    qsort(r->queues, r->count, sizeof r->queues[0], compare_ids);
    size_t kept = 1;
    for (size_t i = 1; i < r->count; i++)
        if (r->queues[i] != r->queues[kept - 1])
            r->queues[kept++] = r->queues[i];
    r->count = kept;
}

static void add_queue(struct routing *r, const struct queue_entry *q)
{
    struct routing_scratch *s = r->scratch;
    if (r->count == s->queue_capacity) {
        remove_repeats(r); /* The memory then depends on the number of queues, and not on that of matches. */
        if (2 * r->count >= s->queue_capacity) {
            s->queue_capacity = 2 * s->queue_capacity + 8;
            r->queues = memory_realloc(r->queues, s->queue_capacity * sizeof r->queues[0]);
        }
    }
    r->queues[r->count++] = &q->meta;
}

static int compare_addresses(const void *a, const void *b)
{
    return ((uintptr_t)a > (uintptr_t)b) - ((uintptr_t)a < (uintptr_t)b);
}

static void add_exchange(struct routing_scratch *s, const struct exchange_entry *e)
{
    if (sorted_set_find(&s->reached, e, compare_addresses) != NULL)
        return;
    sorted_set_insert(&s->reached, e, compare_addresses, (void *)e);
    if (s->pending_count == s->pending_capacity) {
        s->pending_capacity = 2 * s->pending_capacity + 8;
        s->pending = memory_realloc(s->pending, s->pending_capacity * sizeof s->pending[0]);
    }
    s->pending[s->pending_count++] = e;
}

/* An ordinary queue needs no check here, because each of its readers has one. */
static bool is_stopped(struct routing *r, const struct binding_entry *b)
{
    if (r->guard.stops == NULL || (b->queue != NULL && b->queue->meta.storage != QUEUE_STREAM))
        return false;
    const struct forwarding step = {b->record->author, b->source->meta.vhost, .from_exchange = b->meta.source,
                                    .to_queue = b->queue != NULL ? &b->queue->meta : NULL,
                                    .to_exchange = b->queue != NULL ? NULL : b->meta.destination};
    r->cost += GUARD_COST;
    return guard_stops(r->guard, &step);
}

static void follow(struct routing *r, const struct binding_entry *b)
{
    if (is_stopped(r, b))
        return;
    r->scratch->has_match = true;
    r->cost += b->queue != NULL ? FOLLOW_COST : EXCHANGE_COST;
    if (b->queue != NULL)
        add_queue(r, b->queue);
    else
        add_exchange(r->scratch, b->exchange);
}

static void follow_subscription(struct routing *r, const struct binding_entry *b)
{
    struct routing_scratch *s = r->scratch;
    s->has_match = true;
    if (r->subscription_count == s->subscription_capacity) {
        s->subscription_capacity = 2 * s->subscription_capacity + 8;
        r->subscriptions =
            memory_realloc(r->subscriptions, s->subscription_capacity * sizeof r->subscriptions[0]);
    }
    r->subscriptions[r->subscription_count++] = b->subscription;
}

/* ---- searching by routing key ---- */

/* Adjacent bindings whose routing keys agree in their first `offset` bytes. */
struct routing_range {
    void *const *items;
    size_t count, offset;
};

struct word {
    const char *text;
    size_t size;
};

/* Returns the number of bindings whose keys continue with less than `word` and the byte `end`, or, with
 * `is_inclusive`, with at most that. */
static size_t count_before(struct routing_range range, struct word word, char end, bool is_inclusive)
{
    size_t low = 0, high = range.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const char *rest = ((const struct binding_meta *)range.items[middle])->routing_key + range.offset;
        int order = strncmp(rest, word.text, word.size);
        if (order == 0)
            order = (unsigned char)rest[word.size] - (unsigned char)end;
        if (order < 0 || (order == 0 && is_inclusive))
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the bindings whose keys continue with `word` and the byte `end`, which is a dot or zero. */
static struct routing_range narrow(struct routing_range range, struct word word, char end)
{
    size_t first = count_before(range, word, end, false);
    return (struct routing_range){range.items + first, count_before(range, word, end, true) - first,
                                  range.offset + word.size + 1};
}

static uint64_t narrow_cost(struct routing_range range, struct word word)
{
    return 2 * (uint64_t)(64 - __builtin_clzll(range.count | 1)) * (PROBE_COST + word.size / 8);
}

static bool passes_filter(struct routing *r, const struct binding_entry *b)
{
    struct routing_scratch *s = r->scratch;
    if (b->meta.argument_count == 0)
        return true;
    if (!afford(r, b, ROUTING_FILTERS, HEADER_COST * (b->meta.argument_count + s->record->header_count)) ||
        binding_skips_origin(&b->meta, s->record))
        return false;
    return b->selector == NULL ||
           (afford(r, b, ROUTING_FILTERS, test_cost(&b->meta, b->selector, message_sizes(s))) &&
            selector_matches(b->selector, s->record));
}

static void follow_all(struct routing *r, struct routing_range range)
{
    for (size_t i = 0; i < range.count && spend(r, BINDING_COST); i++)
        if (passes_filter(r, range.items[i]))
            follow(r, range.items[i]);
}

/* Topic exchanges.
 *
 * The sorted bindings are an implicit trie of words: a node is the range of the patterns that begin with the
 * same words. The search carries the set of positions in the message's key that those words can reach, as in
 * the simulation of a nondeterministic automaton (Thompson, 1968). It therefore visits each node at most
 * once, however many wildcards a pattern has. */

enum { WORDS_MAX = QUEUE_NAME_MAX + 1 };

struct topic_key {
    size_t count;
    struct word words[WORDS_MAX];
    uint8_t first[WORDS_MAX]; /* The index of the first word that equals this one. */
};

/* Element i is true if the pattern so far can match exactly the first i words of the key. */
typedef bool positions[WORDS_MAX + 1];

static bool words_equal(struct word a, struct word b)
{
    return a.size == b.size && memcmp(a.text, b.text, a.size) == 0;
}

static bool is_wildcard(struct word word, char wildcard)
{
    return word.size == 1 && word.text[0] == wildcard;
}

/* An empty key has no words. Any other key has one more word than dots. */
static void split_key(const char *text, struct topic_key *key)
{
    key->count = 0;
    for (bool has_more = text[0] != '\0'; has_more; key->count++) {
        const struct word word = {text, strcspn(text, ".")};
        key->words[key->count] = word;
        has_more = text[word.size] != '\0';
        text += word.size + 1;
    }
}

static void find_repeated_words(struct topic_key *key)
{
    for (size_t i = 0; i < key->count; i++) {
        size_t first = 0;
        while (!words_equal(key->words[first], key->words[i]))
            first++;
        key->first[i] = (uint8_t)first;
    }
}

/* Computes the positions after one more word of a pattern. Returns false if there are none. */
static bool advance(const struct topic_key *key, const positions before, struct word word, positions after)
{
    bool is_hash = is_wildcard(word, '#'), is_star = is_wildcard(word, '*');
    bool has_any = after[0] = is_hash && before[0];
    for (size_t i = 1; i <= key->count; i++) {
        if (is_hash)
            after[i] = before[i] || after[i - 1];
        else
            after[i] = before[i - 1] && (is_star || words_equal(key->words[i - 1], word));
        has_any = has_any || after[i];
    }
    return has_any;
}

static void search_node(struct routing *r, const struct topic_key *key, struct routing_range node,
                        const positions at);

static void search_word(struct routing *r, const struct topic_key *key, struct routing_range node,
                        const positions at, struct word word)
{
    if (!spend(r, 2 * narrow_cost(node, word) + 4 * key->count))
        return;
    const struct routing_range ending = narrow(node, word, '\0'), continuing = narrow(node, word, '.');
    positions after;
    if (ending.count + continuing.count == 0 || !advance(key, at, word, after))
        return;
    if (after[key->count])
        follow_all(r, ending);
    if (continuing.count > 0)
        search_node(r, key, continuing, after);
}

/* The depth of the recursion is limited by the number of words in a pattern. */
static void search_node(struct routing *r, const struct topic_key *key, struct routing_range node,
                        const positions at)
{
    bool was_tried[WORDS_MAX] = {false};
    search_word(r, key, node, at, (struct word){"#", 1});
    search_word(r, key, node, at, (struct word){"*", 1});
    for (size_t i = 0; i < key->count; i++) {
        struct word word = key->words[i];
        if (!at[i] || was_tried[key->first[i]] || is_wildcard(word, '#') || is_wildcard(word, '*'))
            continue;
        was_tried[key->first[i]] = true;
        search_word(r, key, node, at, word);
    }
}

static void match_key(struct routing *r, enum exchange_type type, struct routing_range all, const char *text)
{
    const struct word whole = {text, strlen(text)};
    /* The second term is for find_repeated_words. */
    if (!spend(r, narrow_cost(all, whole) + (type == EXCHANGE_TOPIC ? whole.size * whole.size / 2 : 0)))
        return;
    if (type == EXCHANGE_DIRECT || whole.size == 0)
        follow_all(r, narrow(all, whole, '\0'));
    if (type == EXCHANGE_TOPIC && whole.size <= QUEUE_NAME_MAX) {
        struct topic_key key;
        split_key(text, &key);
        find_repeated_words(&key);
        search_node(r, &key, all, (positions){true});
    }
}

static bool matches_pattern(const struct topic_key *pattern, const struct topic_key *key)
{
    positions at[2] = {{true}};
    for (size_t i = 0; i < pattern->count; i++)
        if (!advance(key, at[i % 2], pattern->words[i], at[(i + 1) % 2]))
            return false;
    return at[pattern->count % 2][key->count];
}

static bool matches_any_key(struct routing *r, const struct binding_entry *b,
                            const struct routing_input *input)
{
    struct topic_key pattern, key;
    pattern.count = key.count = 0;
    for (size_t i = 0; i < input->routing_key_count; i++) {
        const char *text = input->routing_keys[i];
        size_t size = strlen(text);
        bool is_topic = b->source->meta.type == EXCHANGE_TOPIC && size <= QUEUE_NAME_MAX;
        if (is_topic && routing_budget_left(&r->scratch->budget, b->record->creator, ROUTING_KEYS) > 0) {
            split_key(b->meta.routing_key, &pattern);
            split_key(text, &key);
        }
        uint64_t cost = BINDING_COST + size / 8 + 4 * (pattern.count + 1) * (key.count + 1);
        if (!afford(r, b, ROUTING_KEYS, cost)) {
            charge(r, b->record->creator, ROUTING_KEYS, 4 * (pattern.count + key.count));
            r->scratch->exceeds_own_budget |= b->record->creator == input->sender;
            return false;
        }
        if (is_topic ? matches_pattern(&pattern, &key) : strcmp(b->meta.routing_key, text) == 0)
            return true;
    }
    return false;
}

/* The search cannot tell whose bindings make it costly. Beyond its limit, each binding is tested alone. */
static void match_keys(struct routing *r, enum exchange_type type, struct routing_range all,
                       const struct routing_input *input)
{
    for (size_t i = 0; all.count > 0 && i < input->routing_key_count && spend(r, 0); i++)
        match_key(r, type, all, input->routing_keys[i]);
    for (size_t i = 0; i < all.count && !spend(r, 0); i++)
        if (matches_any_key(r, all.items[i], input) && passes_filter(r, all.items[i]))
            follow(r, all.items[i]);
}

/* ---- headers exchanges ---- */

struct header_match {
    bool is_valid;
    bool needs_all;
    bool includes_x; /* Arguments whose names begin with "x-" are conditions too. */
};

static struct word name_of(const struct record_header *h)
{
    return (struct word){h->key, h->key_size};
}

static struct word value_of(const struct record_header *h)
{
    return (struct word){h->value != NULL ? (const char *)h->value : "", h->value_size};
}

static bool word_is(struct word word, const char *text)
{
    return words_equal(word, (struct word){text, strlen(text)});
}

static struct header_match header_match_of(const struct binding_meta *b)
{
    for (size_t i = 0; i < b->argument_count; i++) {
        if (!word_is(name_of(&b->arguments[i]), "x-match"))
            continue;
        struct word mode = value_of(&b->arguments[i]);
        bool needs_all = word_is(mode, "all") || word_is(mode, "all-with-x");
        bool includes_x = word_is(mode, "any-with-x") || word_is(mode, "all-with-x");
        return (struct header_match){needs_all || includes_x || word_is(mode, "any"), needs_all, includes_x};
    }
    return (struct header_match){.is_valid = true, .needs_all = true};
}

bool binding_has_valid_match(const struct binding_meta *binding)
{
    return header_match_of(binding).is_valid;
}

/* Compares the name of a condition's type with an argument. Arguments are sorted by the length of their names
 * first. */
static int compare_type_name(const void *key, const void *item)
{
    const struct record_header *condition = key, *argument = item;
    const size_t prefix = AMQP_CONDITION_TYPE_PREFIX_SIZE;
    if (prefix + condition->key_size != argument->key_size)
        return prefix + condition->key_size < argument->key_size ? -1 : 1;
    int order = memcmp(AMQP_CONDITION_TYPE_PREFIX, argument->key, prefix);
    return order != 0 || condition->key_size == 0
               ? order
               : memcmp(condition->key, argument->key + prefix, condition->key_size);
}

static bool meets_with_type(const struct record *record, const struct record_header *condition,
                            struct word type)
{
    const char *letters = amqp_header_types(record).data;
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        int letter = letters != NULL && !message_header_is_reserved(h) ? *letters++ : 0;
        if (words_equal(name_of(h), name_of(condition)) &&
            amqp_header_meets(h, letter, condition, (struct amqp_text){type.text, type.size}))
            return true;
    }
    return false;
}

static bool meets(const struct record *record, const struct binding_meta *b,
                  const struct record_header *condition)
{
    bool has_name = false, has_same_text = false;
    for (size_t i = 0; i < record->header_count && !has_same_text; i++) {
        const struct record_header *h = &record->headers[i];
        if (!words_equal(name_of(h), name_of(condition)))
            continue;
        has_name = true;
        has_same_text =
            condition->value == NULL || (h->value != NULL && words_equal(value_of(h), value_of(condition)));
    }
    const struct record_header *type =
        has_name && !message_header_is_reserved(condition)
            ? bsearch(condition, b->arguments, b->argument_count, sizeof *b->arguments, compare_type_name)
            : NULL;
    return type != NULL ? meets_with_type(record, condition, value_of(type)) : has_same_text;
}

static bool matches_headers(const struct binding_meta *b, const struct record *record)
{
    const struct header_match match = header_match_of(b);
    for (size_t i = 0; i < b->argument_count; i++) {
        struct word name = name_of(&b->arguments[i]);
        bool is_x = name.size >= 2 && memcmp(name.text, "x-", 2) == 0;
        if (is_x && (!match.includes_x || word_is(name, "x-match") ||
                     amqp_is_condition_type((struct amqp_text){name.text, name.size})))
            continue;
        if (meets(record, b, &b->arguments[i]) != match.needs_all)
            return !match.needs_all;
    }
    return match.needs_all;
}

/* ---- x-jms-topic exchanges ---- */

int binding_compile_selector(const struct binding_meta *binding, struct selector **selector,
                             struct error *error)
{
    for (size_t i = 0; i < binding->argument_count; i++) {
        struct word term = value_of(&binding->arguments[i]);
        if (word_is(name_of(&binding->arguments[i]), BINDING_SELECTOR))
            return selector_compile_term(term.text, term.size, selector, error);
    }
    *selector = NULL;
    return error_set(error, ERR_INVALID_SELECTOR, "the binding needs this argument");
}

/* x-consistent-hash exchanges.
 *
 * They use weighted rendezvous hashing (Schindelhauer and Schomaker, 2005). Each binding draws a number from
 * the message's hash and its destination's name, and the lowest draw divided by the weight wins. The result
 * depends only on the current bindings, so no ring is stored, and a change moves only the keys that the
 * changed binding gains or loses. The arithmetic is in integers, so that all nodes agree. Changing it would
 * move keys. */

static const char *header_of_property(const char *property)
{
    return strcmp(property, "correlation_id") == 0 ? HEADER_CORRELATION_ID
           : strcmp(property, "message_id") == 0   ? HEADER_MESSAGE_ID
           : strcmp(property, "timestamp") == 0    ? "timestamp"
                                                   : NULL;
}

const char *exchange_check_hash(const struct exchange_meta *e)
{
    if (e->hash_header == NULL && e->hash_property == NULL)
        return NULL;
    if (e->type != EXCHANGE_CONSISTENT_HASH)
        return "hash-header and hash-property need the type x-consistent-hash";
    if (e->hash_header != NULL && e->hash_property != NULL)
        return "hash-header and hash-property are mutually exclusive";
    if (e->hash_property != NULL)
        return header_of_property(e->hash_property) == NULL
                   ? "hash-property must be correlation_id, message_id or timestamp"
                   : NULL;
    return e->hash_header[0] == '\0' || strlen(e->hash_header) > QUEUE_NAME_MAX
               ? "hash-header must have 1 to 255 bytes"
               : NULL;
}

uint32_t binding_weight(const char *routing_key)
{
    uint32_t weight = 0;
    for (const char *at = routing_key + (routing_key[0] == '+'); *at != '\0'; at++) {
        if (*at < '0' || *at > '9')
            return 0;
        weight = 10 * weight + (uint32_t)(*at - '0');
        if (weight > BINDING_WEIGHT_MAX)
            return 0;
    }
    return weight;
}

/* A message without the header or the property hashes like one with an empty value. */
static uint32_t hash_message(const struct exchange_meta *e, const struct routing_input *input)
{
    const char *name = e->hash_property != NULL ? header_of_property(e->hash_property) : e->hash_header;
    uint32_t hash = 0;
    if (name == NULL) {
        for (size_t i = 0; i < input->routing_key_count; i++)
            hash = crc32c(hash, input->routing_keys[i], strlen(input->routing_keys[i]) + 1);
        return hash;
    }
    const struct record_header *h = message_header(input->record, name);
    return h != NULL && h->value_size > 0 ? crc32c(hash, h->value, h->value_size) : hash;
}

/* This is the finalizer of SplitMix64. */
static uint64_t mix(uint64_t x)
{
    x = (x ^ x >> 30) * UINT64_C(0xBF58476D1CE4E5B9);
    x = (x ^ x >> 27) * UINT64_C(0x94D049BB133111EB);
    return x ^ x >> 31;
}

/* Returns -log2(uniform / 2^64) in fixed point. Each squaring yields one bit of the logarithm. */
static uint64_t exponential_draw(uint64_t uniform)
{
    enum { FRACTION_BITS = 28 };
    int zeros = __builtin_clzll(uniform | 1);
    uint64_t mantissa = (uniform | 1) << zeros >> 32,
             fraction = 0; /* From 1 to 2, with 31 fractional bits. */
    for (int i = 0; i < FRACTION_BITS; i++) {
        mantissa = mantissa * mantissa >> 31;
        uint64_t bit = mantissa >> 32;
        fraction = fraction << 1 | bit;
        mantissa >>= bit;
    }
    return ((uint64_t)(zeros + 1) << FRACTION_BITS) - fraction;
}

static void follow_by_hash(struct routing *r, const struct exchange_entry *e,
                           const struct routing_input *input)
{
    if (e->bindings.count == 0)
        return;
    uint64_t cost = HASH_BINDING_COST * input->routing_key_count;
    if (e->meta.hash_header != NULL || e->meta.hash_property != NULL)
        cost = HEADER_COST * input->record->header_count + message_sizes(r->scratch).other_bytes / 4;
    if (cost > routing_budget_left(&r->scratch->budget, e->record->creator, ROUTING_KEYS)) {
        for (size_t i = 0; i < e->bindings.count; i++)
            leave_undecided(r, e->bindings.items[i]);
        return;
    }
    charge(r, e->record->creator, ROUTING_KEYS, cost);
    r->cost += HASH_BINDING_COST * e->bindings.count;
    uint64_t hash = hash_message(&e->meta, input), best_draw = 0;
    const struct binding_entry *best = NULL;
    for (size_t i = 0; i < e->bindings.count; i++) {
        const struct binding_entry *b = e->bindings.items[i];
        uint64_t draw = exponential_draw(mix(hash << 32 | b->seed));
        if (best == NULL || draw * best->weight < best_draw * b->weight) {
            best = b;
            best_draw = draw;
        }
    }
    if (best != NULL)
        follow(r, best);
}

/* ---- x-sns exchanges ---- */

static bool has_protocol(const struct subscription *s, const struct record_header *protocol)
{
    return protocol == NULL || word_is(value_of(protocol), s->protocol);
}

/* The message is parsed once for all policies, so no user is charged for that. */
static void test_policy(struct routing *r, const struct binding_entry *b)
{
    struct filter_input *in = &r->scratch->filter_input;
    in->record = r->scratch->record;
    in->cost = 0;
    in->cost_max = PARSE_COST_MAX;
    bool is_parsed = filter_input_prepare(in, b->subscription->filter);
    r->cost += is_parsed ? in->cost : 0;
    in->cost = 0;
    in->cost_max = routing_budget_left(&r->scratch->budget, b->record->creator, ROUTING_FILTERS);
    bool matches = is_parsed && filter_policy_matches(b->subscription->filter, in);
    charge(r, b->record->creator, ROUTING_FILTERS, min_u64(in->cost, in->cost_max));
    if (!is_parsed || in->cost > in->cost_max)
        leave_undecided(r, b);
    else if (matches)
        follow_subscription(r, b);
    else
        r->filtered_count++;
}

static void select_subscriptions(struct routing *r, struct routing_range all)
{
    struct routing_scratch *s = r->scratch;
    if (!s->has_protocol)
        s->protocol = message_header(s->record, HEADER_SUBSCRIPTION_PROTOCOL);
    s->has_protocol = true;
    r->cost += SUBSCRIPTION_COST * all.count;
    for (size_t i = 0; i < all.count; i++) {
        const struct binding_entry *b = all.items[i];
        if (!b->subscription->is_pending && has_protocol(b->subscription, s->protocol))
            (b->subscription->filter != NULL ? test_policy : follow_subscription)(r, b);
    }
}

/* ---- costs ---- */

/* Few patterns with few wildcards can match one key, but the number grows exponentially with the wildcards.
 */
static uint64_t pattern_cost(const char *pattern)
{
    enum { FREE_HASHES = 2, FREE_WILDCARDS = 8 };
    size_t words = 0, hashes = 0, stars = 0;
    for (bool has_more = true; has_more; words++) {
        const struct word word = {pattern, strcspn(pattern, ".")};
        hashes += is_wildcard(word, '#');
        stars += is_wildcard(word, '*');
        has_more = pattern[word.size] != '\0';
        pattern += word.size + 1;
    }
    return hashes > FREE_HASHES || hashes + stars > FREE_WILDCARDS ? words * PATTERN_WORD_COST : 0;
}

uint64_t binding_cost(enum exchange_type source, const struct binding_meta *binding,
                      const struct selector *selector)
{
    const struct record_sizes ordinary = {.other_bytes = 512, .headers = 16};
    uint64_t cost = binding->to_exchange ? EXCHANGE_COST : 0;
    if (source == EXCHANGE_HEADERS || source == EXCHANGE_SELECTOR)
        return cost + test_cost(binding, selector, ordinary);
    if (source == EXCHANGE_NOTIFICATION)
        return subscription_cost(binding);
    if (source == EXCHANGE_CONSISTENT_HASH)
        return cost + HASH_BINDING_COST;
    if (selector != NULL)
        cost += test_cost(binding, selector, ordinary);
    return source == EXCHANGE_TOPIC ? cost + pattern_cost(binding->routing_key) : cost;
}

uint64_t metadata_bindings_cost(const struct metadata *m, const char *vhost)
{
    const struct vhost_entry *entry = tables_vhost(m->queues, vhost);
    return entry != NULL ? entry->bindings_cost : 0;
}

/* ---- exchanges ---- */

static void test_bindings(struct routing *r, struct routing_range all, const struct record *record)
{
    for (size_t i = 0; i < all.count; i++) {
        const struct binding_entry *b = all.items[i];
        if (!afford(r, b, ROUTING_FILTERS, test_cost(&b->meta, b->selector, message_sizes(r->scratch))))
            continue;
        if (b->selector != NULL ? selector_matches(b->selector, record) : matches_headers(&b->meta, record))
            follow(r, b);
    }
}

static void match_bindings(struct routing *r, const struct exchange_entry *e,
                           const struct routing_input *input)
{
    const struct routing_range all = {e->bindings.items, e->bindings.count, 0};
    if (e->meta.type == EXCHANGE_FANOUT) {
        for (size_t i = 0; i < all.count; i++)
            if (passes_filter(r, all.items[i]))
                follow(r, all.items[i]);
    } else if (e->meta.type == EXCHANGE_HEADERS || e->meta.type == EXCHANGE_SELECTOR) {
        test_bindings(r, all, input->record);
    } else if (e->meta.type == EXCHANGE_CONSISTENT_HASH) {
        follow_by_hash(r, e, input);
    } else if (e->meta.type == EXCHANGE_NOTIFICATION) {
        select_subscriptions(r, all);
    } else {
        match_keys(r, e->meta.type, all, input);
    }
}

/* Sends the message to an exchange. Returns false if there is none with this name. */
static bool enter(struct routing *r, const struct vhost_entry *vhost, const char *name,
                  const struct routing_input *input)
{
    if (name[0] != '\0') {
        const struct exchange_entry *e = tables_exchange(vhost, name);
        if (e != NULL)
            add_exchange(r->scratch, e);
        return e != NULL;
    }
    if (r->scratch->has_reached_default)
        return true;
    r->scratch->has_reached_default = true;
    r->cost += 2 * FOLLOW_COST * input->routing_key_count;
    for (size_t i = 0; i < input->routing_key_count; i++) {
        const struct queue_entry *q = tables_queue(vhost, input->routing_keys[i]);
        /* No right was checked for a queue that is reached through an alternate exchange. */
        if (q != NULL && (input->exchange[0] == '\0' || !queue_name_is_internal(q->meta.name)))
            add_queue(r, q);
    }
    return true;
}

bool route_is_temporary_topic(const char *exchange, const char *routing_key)
{
    return strncmp(routing_key, TEMPORARY_TOPIC_PREFIX, strlen(TEMPORARY_TOPIC_PREFIX)) == 0 &&
           strcmp(exchange, TEMPORARY_TOPIC_EXCHANGE) == 0;
}

static bool may_use_alternate(const struct routing *r, const struct exchange_entry *e,
                              const struct routing_input *input)
{
    for (size_t i = 0; e->record == NULL && i < input->routing_key_count; i++)
        if (route_is_temporary_topic(e->meta.name, input->routing_keys[i]))
            return false;
    const Flotilla__Author *author =
        e->meta.alternate != NULL ? e->record->alternate_author : policy_author(e->meta.policy);
    return !guard_stops(r->guard, &(struct forwarding){author, e->meta.vhost, .from_exchange = e->meta.name,
                                                       .to_exchange = e->alternate});
}

/* A message must not miss an alternate exchange because the refresh of the policies has not come here yet. A
 * user with very many exchanges keeps the previous policies until it has. */
static void enter_alternate(struct routing *r, const struct exchange_entry *e,
                            const struct routing_input *input)
{
    uint64_t creator = e->record != NULL ? e->record->creator : 0;
    if (routing_budget_left(&r->scratch->budget, creator, ROUTING_KEYS) > 0)
        charge(r, creator, ROUTING_KEYS,
               POLICY_STEP_NS * tables_refresh_exchange((struct exchange_entry *)e));
    if (e->alternate != NULL && may_use_alternate(r, e, input) && enter(r, e->vhost, e->alternate, input))
        r->cost += EXCHANGE_COST;
}

static void follow_untested(struct routing *r, const struct binding_entry *b)
{
    if (b->subscription == NULL)
        follow(r, b);
    else if (!b->subscription->is_pending)
        follow_subscription(r, b);
}

/* Appends all that the undecided bindings lead to, and that no other binding has selected. */
static void collect_undecided(struct routing *r, const struct routing_input *input)
{
    struct routing_scratch *s = r->scratch;
    const size_t count = r->count, subscription_count = r->subscription_count;
    const struct queue_meta **selected = r->queues;
    const struct binding_entry *const *bindings = (const void *)s->undecided.data;
    r->queues = NULL;
    r->count = s->queue_capacity = 0;
    for (size_t i = 0; i < s->undecided.size / sizeof *bindings; i++)
        follow_untested(r, bindings[i]);
    while (s->pending_count > 0) {
        const struct exchange_entry *e = s->pending[--s->pending_count];
        for (size_t i = 0; i < e->bindings.count; i++)
            follow_untested(r, e->bindings.items[i]);
        enter_alternate(r, e, input);
    }
    remove_repeats(r);
    s->queue_capacity = count + r->count + 1;
    selected = memory_realloc(selected, s->queue_capacity * sizeof *selected);
    for (size_t i = 0; i < r->count; i++)
        if (bsearch(&r->queues[i], selected, count, sizeof *selected, compare_ids) == NULL)
            selected[count + r->undecided_count++] = r->queues[i];
    free(r->queues);
    r->queues = selected;
    r->count = count;
    r->undecided_subscriptions = r->subscription_count - subscription_count;
    bytes_clear(&s->undecided);
}

static void leave_exchange(struct routing *r, const struct exchange_entry *e,
                           const struct routing_input *input)
{
    r->scratch->has_match = false;
    match_bindings(r, e, input);
    if (!r->scratch->has_match)
        enter_alternate(r, e, input);
}

/* Follows all ways without a delay first, so a queue that is also on one of those gets the message at once.
 */
static void walk(struct routing *r, const struct routing_input *input)
{
    struct routing_scratch *s = r->scratch;
    bool has_delay = false;
    bytes_clear(&s->delaying);
    while (s->pending_count > 0) {
        const struct exchange_entry *e = s->pending[--s->pending_count];
        if (e->meta.is_delayed && !has_delay) {
            r->delay_ms = exchange_delay_of(input->record);
            has_delay = true;
        }
        if (e->meta.is_delayed && r->delay_ms > 0)
            bytes_append(&s->delaying, &e, sizeof e);
        else
            leave_exchange(r, e, input);
    }
    if (r->delay_ms == 0)
        return;
    remove_repeats(r);
    bytes_clear(&s->prompt_queues);
    bytes_append(&s->prompt_queues, r->queues, r->count * sizeof r->queues[0]);
    s->prompt_subscriptions = r->subscription_count;
    const struct exchange_entry *const *delaying = (const void *)s->delaying.data;
    for (size_t i = 0; i < s->delaying.size / sizeof *delaying; i++)
        leave_exchange(r, delaying[i], input);
    while (s->pending_count > 0)
        leave_exchange(r, s->pending[--s->pending_count], input);
}

int64_t routing_queue_delay_ms(const struct routing *r, size_t index)
{
    if (r->delay_ms == 0)
        return 0;
    const struct bytes *prompt = &r->scratch->prompt_queues;
    const size_t size = sizeof r->queues[0];
    return prompt->size > 0 &&
                   bsearch(&r->queues[index], prompt->data, prompt->size / size, size, compare_ids) != NULL
               ? 0
               : r->delay_ms;
}

int64_t routing_subscription_delay_ms(const struct routing *r, size_t index)
{
    return r->delay_ms > 0 && index >= r->scratch->prompt_subscriptions ? r->delay_ms : 0;
}

int metadata_route(const struct metadata *m, const struct routing_input *input, struct routing *routing)
{
    struct routing_scratch *s = routing->scratch != NULL ? routing->scratch : memory_zalloc(sizeof *s);
    const struct routing empty = {routing->guard, routing->queues, .subscriptions = routing->subscriptions,
                                  .scratch = s};
    *routing = empty;
    s->record = input->record;
    s->search_cost = 0;
    s->has_sizes = s->has_protocol = s->has_reached_default = s->exceeds_own_budget = false;
    sorted_set_reset(&s->reached);
    if (!enter(routing, tables_vhost(m->queues, input->vhost), input->exchange, input))
        return ERR_UNKNOWN_EXCHANGE;
    if (s->pending_count > 0)
        routing_budget_begin(&s->budget, input->sender, input->now_ns);
    walk(routing, input);
    if (s->filter_input.record != NULL) {
        filter_input_close(&s->filter_input);
        s->filter_input = (struct filter_input){0};
    }
    if (s->exceeds_own_budget) {
        routing->count = routing->subscription_count = s->undecided.size = 0;
        return ERR_TOO_LARGE;
    }
    remove_repeats(routing);
    if (s->undecided.size > 0)
        collect_undecided(routing, input);
    return 0;
}

void routing_close(struct routing *routing)
{
    if (routing->scratch != NULL) {
        sorted_set_clear(&routing->scratch->reached, NULL);
        free(routing->scratch->pending);
        routing_budget_close(&routing->scratch->budget);
        bytes_close(&routing->scratch->undecided);
        bytes_close(&routing->scratch->delaying);
        bytes_close(&routing->scratch->prompt_queues);
        free(routing->scratch);
    }
    free(routing->queues);
    free(routing->subscriptions);
    *routing = (struct routing){0};
}
