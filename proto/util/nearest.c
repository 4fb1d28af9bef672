/* Finds the nearest name by edit distance. */
#include "proto/util/nearest.h"
#include <ctype.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>

enum { NAME_MAX_SIZE = 128 }; /* Longer input is truncated; all valid names are much shorter. */

/* Names from other brokers and their clients. They are only suggested, because the values can differ. */
static const struct {
    const char *typed, *meant;
} synonyms[] = {
    {"retries", "max-attempts"},
    {"max-retries", "max-attempts"},
    {"max-deliver", "max-attempts"},
    {"delivery-limit", "max-attempts"},
    {"max-receive-count", "max-attempts"},
    {"dlq", "dead-letter-queue"},
    {"dlx", "dead-letter-exchange"},
    {"visibility-timeout", "lease"},
    {"ack-wait", "lease"},
    {"message-ttl", "ttl"},
    {"retry-delay", "backoff-min"},
    {"hosts", "peers"},
    {"batch.size", "batch.bytes"},
    {"enable.auto.commit", "commit.interval.ms"},
    {"message.timeout.ms", "delivery.timeout.ms"},
    {"socket.timeout.ms", "request.timeout.ms"},
    {"security.protocol", "tls"},
    {"ssl.ca.location", "tls.ca.file"},
    {"ssl.certificate.location", "tls.cert.file"},
    {"ssl.key.location", "tls.key.file"},
};

static char folded(char c)
{
    return c == '_' || c == '.' ? '-' : (char)tolower((unsigned char)c);
}

static unsigned least(unsigned a, unsigned b, unsigned c)
{
    unsigned smaller = a < b ? a : b;
    return smaller < c ? smaller : c;
}

/* Returns the Levenshtein distance, computed row by row with the Wagner-Fischer algorithm. */
static unsigned edit_distance(const char *a, size_t a_size, const char *b, size_t b_size)
{
    unsigned row[NAME_MAX_SIZE + 1];
    for (unsigned j = 0; j <= b_size; j++) {
        row[j] = j;
    }
    for (unsigned i = 1; i <= a_size; i++) {
        unsigned diagonal = row[0];
        row[0] = i;
        for (size_t j = 1; j <= b_size; j++) {
            unsigned above = row[j];
            unsigned replaced = diagonal + (folded(a[i - 1]) != folded(b[j - 1]));
            row[j] = least(replaced, above + 1, row[j - 1] + 1);
            diagonal = above;
        }
    }
    return row[b_size];
}

/* About a third of the letters may differ, and even a very short name may have one typo. */
static bool is_close(unsigned distance, size_t a_size, size_t b_size)
{
    size_t longer = a_size > b_size ? a_size : b_size;
    return distance <= longer / 3 + 1 && distance < longer;
}

/* Returns true if the names have unrelated words in the same place, as in heartbeat.interval.ms and
 * commit.interval.ms. The words that they share do not make one a typo of the other. */
static bool replaces_a_word(const char *a, size_t a_size, const char *b, size_t b_size, unsigned distance)
{
    size_t shorter = a_size < b_size ? a_size : b_size, head = 0, tail = 0;
    while (head < shorter && folded(a[head]) == folded(b[head]))
        head++;
    while (head + tail < shorter && folded(a[a_size - 1 - tail]) == folded(b[b_size - 1 - tail]))
        tail++;
    if (distance <= 1 || head + tail == shorter) /* The second case only adds or omits a part. */
        return false;
    while (head > 0 && folded(a[head - 1]) != '-')
        head--;
    while (tail > 0 && folded(a[a_size - tail]) != '-')
        tail--;
    /* Typos are rare in the first letter, so it counts twice. */
    return !is_close(distance + (folded(a[head]) != folded(b[head])), a_size - head - tail,
                     b_size - head - tail);
}

static const char *find_synonym(const char *name, size_t size)
{
    for (size_t i = 0; i < sizeof synonyms / sizeof *synonyms; i++)
        if (edit_distance(name, size, synonyms[i].typed, strlen(synonyms[i].typed)) == 0)
            return synonyms[i].meant;
    return NULL;
}

const char *nearest_name(const char *name, const char *const *names, size_t count)
{
    size_t size = strnlen(name, NAME_MAX_SIZE);
    const char *best = NULL, *synonym = find_synonym(name, size);
    unsigned best_distance = UINT32_MAX;
    for (size_t i = 0; i < count; i++) {
        if (synonym != NULL && strcmp(names[i], synonym) == 0)
            return names[i];
        size_t other = strnlen(names[i], NAME_MAX_SIZE);
        unsigned distance = edit_distance(name, size, names[i], other);
        if (distance < best_distance && is_close(distance, size, other) &&
            !replaces_a_word(name, size, names[i], other, distance)) {
            best = names[i];
            best_distance = distance;
        }
    }
    return best;
}
