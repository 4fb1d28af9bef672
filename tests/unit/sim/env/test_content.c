/* Tests that file contents with shared pages behave like independent byte arrays. */
#include "node/base/prng.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim_content.h"
#include "tests/unit/sim/helper_sim.h"
#include <stdlib.h>
#include <string.h>

enum { SIZE = 20000, OPERATIONS = 40, ROUNDS = 300 };

/* A file content and the bytes that it is expected to hold. */
struct copy {
    struct content content;
    unsigned char bytes[SIZE];
    uint64_t size;
};

static void put(struct copy *c, struct prng *prng)
{
    unsigned char data[6000];
    size_t size = 1 + prng_below(prng, sizeof(data));
    uint64_t position = prng_below(prng, SIZE - size);
    memset(data, (int)prng_below(prng, 256), size);
    content_write(&c->content, data, size, position);
    memcpy(c->bytes + position, data, size);
    c->size = position + size > c->size ? position + size : c->size;
}

static void resize(struct copy *c, uint64_t size)
{
    content_resize(&c->content, size);
    memset(c->bytes + size, 0, SIZE - size);
    c->size = size;
}

static void assert_intact(const struct copy *c)
{
    unsigned char bytes[SIZE];
    assert_int_equal(c->content.size, c->size);
    assert_int_equal(content_read(&c->content, bytes, SIZE, 0), c->size);
    assert_memory_equal(bytes, c->bytes, c->size);
}

static void share(struct copy *to, const struct copy *from, uint64_t first, uint64_t end)
{
    content_share(&to->content, &from->content, (size_t)(end - first), first);
    content_resize(&to->content, from->size);
    memcpy(to->bytes, from->bytes, SIZE);
    to->size = from->size;
}

/* Modifies `live` at random, makes `durable` share its pages, and then checks that changing `durable` does
 * not affect `live`. */
static void run_random_operations(struct copy *live, struct copy *durable, struct prng *prng)
{
    for (unsigned i = 0; i < OPERATIONS; i++) {
        if (prng_below(prng, 4) == 0)
            resize(live, prng_below(prng, SIZE));
        else
            put(live, prng);
        assert_intact(durable);
    }
    assert_intact(live);
    if (prng_below(prng, 2) == 0) {
        share(durable, live, 0, SIZE);
    } else {
        content_copy(&durable->content, &live->content);
        memcpy(durable->bytes, live->bytes, SIZE);
        durable->size = live->size;
    }
    assert_intact(durable);
    if (prng_below(prng, 2) == 0)
        put(durable, prng);
    if (prng_below(prng, 2) == 0)
        resize(durable, prng_below(prng, SIZE));
    assert_intact(durable);
    assert_intact(live);
}

TEST(test_write_to_shared_page_does_not_affect_other_copy)
{
    struct copy *live = memory_zalloc(sizeof(*live)), *durable = memory_zalloc(sizeof(*durable));
    struct prng prng;
    prng_init(&prng, 1);
    for (unsigned i = 0; i < ROUNDS; i++)
        run_random_operations(live, durable, &prng);
    content_clear(&live->content);
    content_clear(&durable->content);
    free(live);
    free(durable);
}
