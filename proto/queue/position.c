#include "proto/queue/position.h"
#include "proto/queue/message.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

const char *message_position_format(char out[MESSAGE_POSITION_SIZE], uint32_t partition, int64_t offset)
{
    if (partition == 0 && offset >= INBOX_FIRST_OFFSET)
        snprintf(out, MESSAGE_POSITION_SIZE, "inbox:%" PRId64, offset - INBOX_FIRST_OFFSET);
    else
        snprintf(out, MESSAGE_POSITION_SIZE, "%" PRIu32 ":%" PRId64, partition, offset);
    return out;
}

bool message_position_parse(const char *text, uint32_t *partition, int64_t *offset)
{
    char left[10] = "0", right[19], rest;
    bool is_inbox = sscanf(text, "inbox:%18[0-9]%c", right, &rest) == 1;
    if (!is_inbox && sscanf(text, "%9[0-9]:%18[0-9]%c", left, right, &rest) != 2)
        return false;
    *partition = (uint32_t)strtoul(left, NULL, 10);
    *offset = strtoll(right, NULL, 10) + (is_inbox ? INBOX_FIRST_OFFSET : 0);
    return true;
}
