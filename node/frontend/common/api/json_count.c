#include "node/frontend/common/api/json_count.h"

#include <stdbool.h>

/* Each value follows a comma or an opening bracket. */
size_t json_count_values(const unsigned char *text, size_t size)
{
    size_t count = 0;
    bool is_in_string = false;
    for (size_t i = 0; i < size; i++) {
        unsigned char c = text[i];
        if (c == '\\')
            i++;
        else if (c == '"')
            is_in_string = !is_in_string;
        else if (!is_in_string)
            count += c == ',' || c == '[' || c == '{';
    }
    return count;
}
