#include "proto/util/utf8.h"

#include <stdint.h>
#include <string.h>

size_t utf8_span(const void *data, size_t size)
{
    const unsigned char *text = data;
    static const uint32_t smallest[] = {[2] = 0x80, [3] = 0x800, [4] = 0x10000};
    for (size_t at = 0, length; at < size; at += length) {
        length = text[at] < 0x80 ? 1 : text[at] < 0xe0 ? 2 : text[at] < 0xf0 ? 3 : 4;
        if (length == 1)
            continue;
        if (text[at] < 0xc0 || length > size - at)
            return at;
        uint32_t point = text[at] & (0xffu >> length);
        for (size_t i = 1; i < length; i++) {
            if ((text[at + i] & 0xc0) != 0x80)
                return at;
            point = point << 6 | (text[at + i] & 0x3fu);
        }
        if (point < smallest[length] || point > 0x10ffff || (point >= 0xd800 && point <= 0xdfff))
            return at;
    }
    return size;
}

void utf8_repair(char *text)
{
    size_t size = strlen(text);
    for (size_t at = utf8_span(text, size); at < size; at += utf8_span(text + at, size - at))
        text[at] = '?';
}

size_t utf8_cut(const void *data, size_t size, size_t max)
{
    const unsigned char *bytes = data;
    if (size <= max)
        return size;
    for (size = max; size > max - 3 && (bytes[size] & 0xc0) == 0x80;)
        size--;
    return size;
}
