/* Tests the pseudorandom number generator. */
#include <stdint.h>

#include "tests/runner/c_test.h"

#include "node/base/prng.h"

TEST(test_prng_repeats_sequence_for_same_seed)
{
    struct prng a;
    struct prng b;
    struct prng c;
    int same = 0;
    prng_init(&a, 42);
    prng_init(&b, 42);
    prng_init(&c, 43);
    for (int i = 0; i < 1000; i++) {
        uint64_t value = prng_next(&a);
        assert_true(value == prng_next(&b));
        same += value == prng_next(&c);
    }
    assert_int_equal(same, 0);
}

/* Compares with the published xoshiro256** output for the state 1, 2, 3, 4. */
TEST(test_prng_output_matches_reference_values)
{
    const uint64_t expected[] = {11520, 0, 1509978240, 1215971899390074240u};
    struct prng p = {.state = {1, 2, 3, 4}};
    for (size_t i = 0; i < sizeof(expected) / sizeof(expected[0]); i++)
        assert_true(prng_next(&p) == expected[i]);
}

TEST(test_bounded_random_numbers_are_uniform)
{
    enum { BOUND = 6, DRAWS = 60000 };
    unsigned counts[BOUND] = {0};
    struct prng p;
    prng_init(&p, 7);
    for (int i = 0; i < DRAWS; i++) {
        uint64_t value = prng_below(&p, BOUND);
        assert_true(value < BOUND);
        counts[value]++;
    }
    for (int i = 0; i < BOUND; i++)
        assert_in_range(counts[i], DRAWS / BOUND - 500, DRAWS / BOUND + 500);
    assert_int_equal(prng_below(&p, 1), 0);
    /* For this bound, the generator must discard a quarter of its raw values. Otherwise half of the results
     * would be multiples of 3. */
    unsigned multiples = 0;
    for (int i = 0; i < 3000; i++)
        multiples += prng_below(&p, UINT64_C(3) << 62) % 3 == 0;
    assert_in_range(multiples, 900, 1100);
    /* For a bound just above 2^63, the generator discards nearly every second raw value. */
    for (int i = 0; i < 100; i++)
        assert_true(prng_below(&p, (UINT64_C(1) << 63) + 1) <= UINT64_C(1) << 63);
}
