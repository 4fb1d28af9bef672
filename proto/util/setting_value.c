#include "proto/util/setting_value.h"
#include "proto/label.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static bool has_suffix(const char *name, const char *suffix)
{
    const char *last = strrchr(name, '.');
    return last != NULL && strcmp(last, suffix) == 0;
}

const char *setting_convert(const char *name, const char *value, char number[SETTING_NUMBER_SIZE],
                            struct error *error)
{
    bool is_duration = has_suffix(name, ".ms");
    size_t size = strlen(value);
    bool has_unit = size > 0 && isalpha((unsigned char)value[size - 1]);
    int64_t plain;
    if (!has_unit || label_key(name) != NULL || !(is_duration || has_suffix(name, ".bytes"))) {
        return value;
    }
    if (!(is_duration ? units_parse_duration : units_parse_size)(value, &plain)) {
        error_set(error, ERR_INVALID_CONFIG, "%s takes %s, not \"%s\"", name,
                  is_duration ? "milliseconds or a duration such as 30s, 5min, 1h or 7d"
                              : "bytes or a size such as 64KiB, 500MB or 10GiB",
                  value);
        return NULL;
    }
    snprintf(number, SETTING_NUMBER_SIZE, "%" PRId64, plain);
    return number;
}

const char *setting_with_unit(const char *name, const char *value, char out[SETTING_NUMBER_SIZE])
{
    int64_t plain;
    if (label_key(name) != NULL)
        return value;
    if (has_suffix(name, ".ms") && units_parse_duration(value, &plain))
        return plain == INT64_MAX ? "unlimited" : units_format_duration((uint64_t)plain, out);
    if (has_suffix(name, ".bytes") && units_parse_size(value, &plain))
        return units_format_size((uint64_t)plain, out);
    return value;
}
