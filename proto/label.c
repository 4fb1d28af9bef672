#include "proto/error.h"
#include "proto/label.h"
#include <stdio.h>
#include <string.h>

const char *label_key(const char *name)
{
    return strncmp(name, LABEL_PREFIX, strlen(LABEL_PREFIX)) == 0 ? name + strlen(LABEL_PREFIX) : NULL;
}

int label_usage_add(struct label_usage *usage, const char *name, const char *value, struct error *error)
{
    size_t key_size = strlen(label_key(name)), value_size = strlen(value);
    usage->count++;
    usage->bytes += key_size + value_size;
    if (key_size == 0 || key_size > LABEL_KEY_MAX || value_size > LABEL_VALUE_MAX)
        error_set(error, ERR_INVALID_CONFIG,
                  "%.64s is invalid; allowed: a key of 1 to %d bytes and a value of up to %d", name,
                  LABEL_KEY_MAX, LABEL_VALUE_MAX);
    else if (usage->count > LABELS_MAX || usage->bytes > LABELS_BYTES_MAX)
        error_set(error, ERR_INVALID_CONFIG,
                  "too many labels; allowed: %d, with %d bytes in total; remove some first", LABELS_MAX,
                  LABELS_BYTES_MAX);
    else
        return 0;
    return ERR_INVALID_CONFIG;
}
