#include "node/frontend/stomp/frame.h"
#include "proto/error.h"
#include "proto/util/utf8.h"

#define CONTENT_LENGTH "content-length:"

bool stomp_parse_number(const char *text, int64_t *number)
{
    return message_header_number(
        &(struct record_header){.value = (const unsigned char *)text, .value_size = strlen(text)}, number);
}

/* Removes a line from `rest`, and returns it without its end. Returns false if it is incomplete. */
static bool take_line(struct reader *rest, struct reader *line)
{
    const unsigned char *end = memchr(rest->at, '\n', (size_t)(rest->end - rest->at));
    if (end == NULL)
        return false;
    *line = (struct reader){.at = rest->at, .end = end > rest->at && end[-1] == '\r' ? end - 1 : end};
    rest->at = end + 1;
    return true;
}

static bool is_line_end(unsigned char c)
{
    return c == '\n' || c == '\r';
}

/* The headers end before the first zero byte, so they are read only once, when that has arrived. */
ssize_t stomp_frame_size(const unsigned char *data, size_t available, size_t scanned)
{
    size_t blank = 0, skipped = strlen(CONTENT_LENGTH);
    while (blank < available && is_line_end(data[blank]))
        blank++;
    if (blank > 0)
        return (ssize_t)blank;
    if (data[0] < 'A' || data[0] > 'Z')
        return ERR_PROTOCOL;
    const unsigned char *zero = memchr(data + scanned, 0, available - scanned);
    if (zero == NULL)
        return 0;
    struct reader rest = {.at = data, .end = zero}, line;
    int64_t length = -1;
    /* Some clients copy all headers of a message into its acknowledgement, which cannot have a body. */
    bool has_body = strncmp((const char *)data, "ACK", 3) != 0 && strncmp((const char *)data, "NACK", 4) != 0;
    do {
        if (!take_line(&rest, &line))
            return ERR_PROTOCOL;
        if (rest.at - data > MESSAGE_HEADER_BYTES_MAX)
            return ERR_TOO_LARGE;
        size_t size = (size_t)(line.end - line.at);
        if (!has_body || length >= 0 || size < skipped || memcmp(line.at, CONTENT_LENGTH, skipped) != 0)
            continue;
        for (line.at += skipped; line.at < line.end && *line.at == ' ';)
            line.at++;
        if (!message_header_number(
                &(struct record_header){.value = line.at, .value_size = (size_t)(line.end - line.at)},
                &length))
            return ERR_PROTOCOL;
    } while (line.at < line.end);
    return length > MESSAGE_BODY_MAX ? ERR_TOO_LARGE
           : length >= 0             ? rest.at - data + length + 1
                                     : zero - data + 1;
}

/* Writes the text and a zero byte, and advances `*out`. Returns NULL for an undefined escape. */
static const char *unescape(char **out, const unsigned char *at, const unsigned char *end, bool has_escapes)
{
    static const char codes[] = "nrc\\", meanings[] = "\n\r:\\";
    const char *text = *out, *code;
    for (; at < end; at++) {
        if (*at != '\\' || !has_escapes)
            *(*out)++ = (char)*at;
        else if (++at < end && (code = strchr(codes, *at)) != NULL)
            *(*out)++ = meanings[code - codes];
        else
            return NULL;
    }
    *(*out)++ = '\0';
    return text;
}

const char *stomp_frame_parse(struct stomp_frame *f, const unsigned char *data, size_t size,
                              enum stomp_version version)
{
    struct reader rest = {.at = data, .end = data + size}, line;
    f->command = "";
    f->header_count = f->body_size = 0;
    if (is_line_end(data[0]))
        return NULL;
    bytes_clear(&f->text);
    char *out =
        (char *)bytes_extend(&f->text, size < MESSAGE_HEADER_BYTES_MAX ? size : MESSAGE_HEADER_BYTES_MAX);
    if (take_line(&rest, &line))
        f->command = unescape(&out, line.at, line.end, false);
    for (size_t lines = 0; take_line(&rest, &line) && line.at < line.end; lines++) {
        const unsigned char *colon = memchr(line.at, ':', (size_t)(line.end - line.at)), *value;
        if (colon == NULL || colon == line.at)
            return "a header line must have a name and a colon";
        if (lines == STOMP_HEADERS_MAX)
            return "a frame can have at most 512 headers";
        /* The examples of version 1.0 have a space after the colon. */
        for (value = colon + 1; version == STOMP_1_0 && value < line.end && *value == ' ';)
            value++;
        struct stomp_header h = {.name = unescape(&out, line.at, colon, version > STOMP_1_0)};
        h.value = unescape(&out, value, line.end, version > STOMP_1_0);
        if (h.name == NULL || h.value == NULL)
            return "a header has an undefined escape; write a backslash as two";
        if (stomp_header(f, h.name) == NULL)
            f->headers[f->header_count++] = h;
    }
    if (data[size - 1] != 0)
        return "a zero byte must follow the body; content-length counts bytes, not characters";
    f->body = rest.at;
    f->body_size = (size_t)(rest.end - rest.at) - 1;
    return NULL;
}

void stomp_frame_close(struct stomp_frame *f)
{
    bytes_close(&f->text);
}

const char *stomp_header(const struct stomp_frame *f, const char *name)
{
    for (const struct stomp_header *h = f->headers; h < f->headers + f->header_count; h++)
        if (h->name[0] == name[0] && strcmp(h->name, name) == 0)
            return h->value;
    return NULL;
}

static bool put_escaped(struct bytes *out, enum stomp_version version, const char *text, size_t size,
                        bool is_name)
{
    size_t plain = 0;
    for (size_t i = 0; i < size; i++) {
        char c = text[i];
        const char *escape = c == '\n'   ? "\\n"
                             : c == '\r' ? "\\r"
                             : c == ':'  ? "\\c"
                             : c == '\\' ? "\\\\"
                                         : NULL;
        if (c == '\0' || (version == STOMP_1_0 && (c == '\n' || (c == ':' && is_name))))
            return false;
        if (escape == NULL || version == STOMP_1_0 || (version == STOMP_1_1 && c == '\r'))
            continue;
        bytes_append(out, text + plain, i - plain);
        bytes_append(out, escape, 2);
        plain = i + 1;
    }
    if (plain < size)
        bytes_append(out, text + plain, size - plain);
    bytes_put_u8(out, is_name ? ':' : '\n');
    return size == 0 ? !is_name : utf8_span(text, size) == size;
}

bool stomp_put_header(struct bytes *out, enum stomp_version version, const void *name, size_t name_size,
                      const void *value, size_t value_size)
{
    size_t start = out->size;
    if (put_escaped(out, version, name, name_size, true) &&
        put_escaped(out, version, value, value_size, false))
        return true;
    out->size = start;
    return false;
}
