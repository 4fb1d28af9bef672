/* Matches LIKE patterns with the Shift-And algorithm (Baeza-Yates and Gonnet, 1992), which reads the text
 * once. Bit i of the state is set if the text so far matches the first i elements of the pattern, not
 * counting %. */
#include "node/selector/selector_tree.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* The bit sets: one for each byte value, with the elements that equal it, and then these. */
enum { ANY_CHARACTER = 256, FIRST_ANY_CHARACTER, BEFORE_SEQUENCE, STATE, SETS };
enum { WORD_BITS = 64, CONTINUATION_BYTES_MAX = 3 };

static size_t count_elements(const int16_t *pattern)
{
    size_t count = 0;
    for (; *pattern != PATTERN_END; pattern++)
        count += *pattern != PATTERN_ANY_SEQUENCE;
    return count;
}

size_t like_words(const int16_t *pattern)
{
    return count_elements(pattern) / WORD_BITS + 1;
}

static void fill_sets(uint64_t *sets, size_t words, const int16_t *pattern)
{
    bool follows_any = false;
    for (size_t bit = 0; *pattern != PATTERN_END; pattern++) {
        size_t set = *pattern == PATTERN_ANY_SEQUENCE    ? BEFORE_SEQUENCE
                     : *pattern == PATTERN_ANY_CHARACTER ? ANY_CHARACTER
                                                         : (size_t)*pattern;
        bit += set != BEFORE_SEQUENCE;
        sets[set * words + bit / WORD_BITS] |= UINT64_C(1) << bit % WORD_BITS;
        if (set == ANY_CHARACTER && !follows_any)
            sets[FIRST_ANY_CHARACTER * words + bit / WORD_BITS] |= UINT64_C(1) << bit % WORD_BITS;
        follows_any = set == BEFORE_SEQUENCE ? follows_any : set == ANY_CHARACTER;
    }
    sets[STATE * words] = 1;
}

static bool run(uint64_t *sets, size_t words, uint64_t last_bit, struct value text)
{
    const uint64_t *any = sets + ANY_CHARACTER * words, *stays = sets + BEFORE_SEQUENCE * words;
    uint64_t *state = sets + STATE * words, alive = 1;
    const uint64_t decisive = last_bit & stays[words - 1]; /* A final % matches the rest of the text. */
    unsigned continuations = CONTINUATION_BYTES_MAX;
    for (size_t at = 0; at < text.size && alive != 0 && (state[words - 1] & decisive) == 0; at++) {
        const uint64_t *equal = sets + text.bytes[at] * words;
        /* _ takes the first byte of a UTF-8 character, and then stays for the others. Unless it follows
         * another _, it may begin at any byte, such as one of Latin-1. That adds no match in valid text. */
        bool continues = (text.bytes[at] & 0xc0) == 0x80 && continuations < CONTINUATION_BYTES_MAX;
        const uint64_t *begins = continues ? sets + FIRST_ANY_CHARACTER * words : any;
        uint64_t within = continues ? UINT64_MAX : 0, carry = 0;
        continuations = continues ? continuations + 1 : 0;
        alive = 0;
        for (size_t i = 0; i < words; i++) {
            uint64_t before = state[i];
            state[i] =
                ((before << 1 | carry) & (equal[i] | begins[i])) | (before & (stays[i] | (any[i] & within)));
            carry = before >> (WORD_BITS - 1);
            alive |= state[i];
        }
    }
    return (state[words - 1] & last_bit) != 0;
}

bool like_matches(const int16_t *pattern, struct value text)
{
    size_t elements = count_elements(pattern), words = elements / WORD_BITS + 1;
    uint64_t one_word[SETS] = {0};
    uint64_t *sets = words == 1 ? one_word : memory_zalloc(SETS * words * sizeof *sets);
    fill_sets(sets, words, pattern);
    bool matches = run(sets, words, UINT64_C(1) << elements % WORD_BITS, text);
    if (sets != one_word)
        free(sets);
    return matches;
}
