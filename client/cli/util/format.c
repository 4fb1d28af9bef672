/* Validates and expands the templates of `consume --format`. */
#include "client/cli/util/format.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char tokens[] = "skoptThSK%";

int format_check(const char *format, struct error *error)
{
    for (const char *at = format; *at != 0; at++) {
        if (*at == '%') {
            at++;
            if (*at == 0 || strchr(tokens, *at) == NULL) {
                return error_set(
                    error, ERR_INVALID_ARGUMENT,
                    "unknown token %%%c; valid tokens are %%s %%k %%o %%p %%t %%T %%h %%S %%K %%%%",
                    *at != 0 ? *at : ' ');
            }
        }
    }
    return 0;
}

static void write_bytes(FILE *out, const void *data, size_t size)
{
    if (data != NULL && size > 0) {
        fwrite(data, 1, size, out);
    }
}

static void write_headers(FILE *out, const struct flotilla_record *r)
{
    for (size_t i = 0; i < r->header_count; i++) {
        if (i > 0) {
            fputc(',', out);
        }
        write_bytes(out, r->headers[i].key, r->headers[i].key_size);
        fputc('=', out);
        write_bytes(out, r->headers[i].value, r->headers[i].value_size);
    }
}

static void write_token(FILE *out, char token, const struct flotilla_record *r)
{
    switch (token) {
    case 's':
        write_bytes(out, r->value, r->value_size);
        break;
    case 'k':
        write_bytes(out, r->key, r->key_size);
        break;
    case 'o':
        fprintf(out, "%" PRId64, r->offset);
        break;
    case 'p':
        fprintf(out, "%" PRId32, r->partition);
        break;
    case 't':
        fputs(r->topic, out);
        break;
    case 'T':
        fprintf(out, "%" PRId64, r->timestamp_ms);
        break;
    case 'h':
        write_headers(out, r);
        break;
    case 'S':
        fprintf(out, "%" PRId64, r->value != NULL ? (int64_t)r->value_size : -1);
        break;
    case 'K':
        fprintf(out, "%" PRId64, r->key != NULL ? (int64_t)r->key_size : -1);
        break;
    default:
        fputc(token, out);
    }
}

/* Writes one escape sequence. `at` points after the backslash. Returns a pointer to the last character
 * consumed. */
static const char *write_escape(FILE *out, const char *at)
{
    static const char from[] = "ntr0\\", to[] = "\n\t\r\0\\";
    if (*at == 'x' && isxdigit((unsigned char)at[1]) && isxdigit((unsigned char)at[2])) {
        char hex[3] = {at[1], at[2], 0};
        fputc((int)strtol(hex, NULL, 16), out);
        return at + 2;
    }
    const char *known = *at != 0 ? strchr(from, *at) : NULL;
    if (known != NULL) {
        fputc(to[known - from], out);
        return at;
    }
    fputc('\\', out);
    return at - 1;
}

void format_record(FILE *out, const char *format, const struct flotilla_record *record)
{
    for (const char *at = format; *at != 0; at++) {
        if (*at == '%') {
            write_token(out, *++at, record);
        } else if (*at == '\\') {
            at = write_escape(out, at + 1);
        } else {
            fputc(*at, out);
        }
    }
}
