/* Looks up error names, texts and classes, translates errno values, and formats errors. */
#include "proto/error.h"
#include "proto/util/lower_name.h"
#include "proto/util/memory.h"
#include <errno.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct error_entry {
    int code;
    enum error_class cls;
    const char *text;
    char name[LOWER_NAME_MAX];
};

static const struct error_entry entries[] = {
#define X(name, number, cls, text) {number, ERROR_##cls, text, LOWER_NAME(#name)},
    ERROR_TABLE(X)
#undef X
};
#define X(name, number, cls, text) _Static_assert(LOWER_NAME_FITS(#name), #name " is too long");
ERROR_TABLE(X)
#undef X

enum { LAST_CODE_OF_1_0 = -118 };
#define CLASS_OF_LATER_CODE(code)                                                                            \
    ((code) / -100 == 2   ? ERROR_RETRIABLE                                                                  \
     : (code) / -100 == 3 ? ERROR_OUTCOME_UNKNOWN                                                            \
     : (code) / -100 == 4 ? ERROR_BAD_ARGUMENT                                                               \
     : (code) / -100 == 5 ? ERROR_FENCED                                                                     \
                          : ERROR_FATAL)
#define X(name, number, cls, text)                                                                           \
    _Static_assert(number >= LAST_CODE_OF_1_0 || CLASS_OF_LATER_CODE(number) == ERROR_##cls,                 \
                   #name " needs a number from the range of its class");
ERROR_TABLE(X)
#undef X

#define X(name, number, cls, text) ROW_##name,
enum { ERROR_TABLE(X) };
#undef X

static const struct error_entry *entry_find(int code)
{
    switch (code) {
#define X(name, number, cls, text)                                                                           \
    case number:                                                                                             \
        return &entries[ROW_##name];
        ERROR_TABLE(X)
#undef X
    default:
        return &entries[ROW_UNKNOWN];
    }
}

const char *error_name(int code)
{
    return code == 0 ? "ok" : entry_find(code)->name;
}

const char *error_text(int code)
{
    return code == 0 ? "success" : entry_find(code)->text;
}

enum error_class error_class_of(int code)
{
    if (code < LAST_CODE_OF_1_0)
        return CLASS_OF_LATER_CODE(code);
    return code == 0 ? ERROR_NONE : entry_find(code)->cls;
}

static int error_from_network_errno(int errnum)
{
    switch (errnum) {
    case ECONNREFUSED:
        return ERR_CONNECTION_REFUSED;
    case ECONNRESET:
    case ECONNABORTED:
    case EPIPE:
    case ENOTCONN:
    case ESHUTDOWN:
    case ENETRESET:
        return ERR_CONNECTION_LOST;
    case EHOSTUNREACH:
    case EHOSTDOWN:
    case ENETUNREACH:
    case ENETDOWN:
        return ERR_UNREACHABLE;
    case EADDRINUSE:
        return ERR_ADDRESS_IN_USE;
    default:
        return ERR_UNKNOWN;
    }
}

enum { LIBUV_EOF = 4095 }; /* UV_EOF, the only common libuv error without an errno value. */

int error_from_errno(int errnum)
{
    switch (abs(errnum)) {
    case 0:
        return 0;
    case LIBUV_EOF:
        return ERR_CLOSED;
    case EINVAL:
    case ENAMETOOLONG:
    case EADDRNOTAVAIL:
    case ENOTDIR:
    case ELOOP:
        return ERR_INVALID_ARGUMENT;
    case EISDIR:
    case ENXIO:
        return ERR_NOT_A_FILE;
    case ENOMEM:
    case ENOBUFS:
        return ERR_OUT_OF_MEMORY;
    case ECANCELED:
        return ERR_CANCELED;
    case ETIMEDOUT:
        return ERR_TIMED_OUT;
    case EIO:
    case ESTALE:
    case ENODEV:
    case EREMOTEIO:
    case EBADMSG: /* File systems report their own corruption with this value and the next. */
    case EUCLEAN:
        return ERR_IO;
    case EBUSY:
    case ETXTBSY:
        return ERR_LOCKED;
    case EMLINK:
    case ENOLCK:
        return ERR_LIMIT_REACHED;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
        return ERR_NO_SPACE;
    case EACCES:
    case EPERM:
    case EROFS:
        return ERR_PERMISSION;
    case ENOENT:
        return ERR_NOT_FOUND;
    case EEXIST:
    case ENOTEMPTY:
        return ERR_EXISTS;
    case EMFILE:
    case ENFILE:
        return ERR_TOO_MANY_FILES;
    case EMSGSIZE:
    case E2BIG:
        return ERR_TOO_LARGE;
    case EOPNOTSUPP:
    case ENOSYS:
    case EXDEV:
    case EOVERFLOW:
        return ERR_UNSUPPORTED;
    case EINTR:
    case EAGAIN:
        return ERR_INTERRUPTED;
    default:
        return error_from_network_errno(abs(errnum));
    }
}

/* ---- an error with its details ---- */

/* Stores the concatenation of three texts, which may point into the message. */
static void store_message(struct error *error, const char *first, const char *second, const char *third)
{
    char text[ERROR_MESSAGE_SIZE + 1];
    size_t size = 0;
    const char *parts[] = {first, second, third};
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        size_t part_size = strnlen(parts[i], ERROR_MESSAGE_SIZE - size);
        memcpy(text + size, parts[i], part_size);
        size += part_size;
    }

    /* The first byte that does not fit shows whether the cut would split a character. */
    if (size == ERROR_MESSAGE_SIZE) {
        size--;
        while (size > 0 && (text[size] & 0xc0) == 0x80)
            size--;
    }

    memcpy(error->message, text, size);
    error->message[size] = '\0';
}

void error_clear(struct error *error)
{
    (void)error_set_code(error, 0);
}

int error_set_code(struct error *error, int code)
{
    if (error != NULL) {
        error->code = code;
        error->may_quote_secret = false;
        error->may_quote_message = false;
        error->message[0] = '\0';
    }
    return code;
}

int error_vset(struct error *error, int code, const char *format, va_list arguments)
{
    char text[ERROR_MESSAGE_SIZE + 1];
    if (error == NULL)
        return code;

    (void)vsnprintf(text, sizeof text, format, arguments);
    (void)error_set_code(error, code);
    store_message(error, text, "", "");
    return code;
}

int error_set(struct error *error, int code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(error, code, format, arguments);
    va_end(arguments);
    return code;
}

void error_wrap(struct error *error, const char *format, ...)
{
    char context[ERROR_MESSAGE_SIZE + 1];
    va_list arguments;
    if (error == NULL)
        return;

    va_start(arguments, format);
    (void)vsnprintf(context, sizeof context, format, arguments);
    va_end(arguments);
    store_message(error, context, ": ", error_describe(error));
}

void error_append(struct error *error, const char *format, ...)
{
    char addition[ERROR_MESSAGE_SIZE + 1];
    va_list arguments;
    if (error == NULL)
        return;

    va_start(arguments, format);
    (void)vsnprintf(addition, sizeof addition, format, arguments);
    va_end(arguments);
    store_message(error, error_describe(error), addition, "");
}

int error_copy(struct error *to, const struct error *from)
{
    if (to != NULL)
        memmove(to, from, offsetof(struct error, message) + strlen(from->message) + 1);
    return from->code;
}

struct error *error_clone(const struct error *error)
{
    struct error *copy = memory_alloc(sizeof *copy);
    (void)error_copy(copy, error);
    return copy;
}

const char *error_describe(const struct error *error)
{
    return error->message[0] != '\0' ? error->message : error_text(error->code);
}
