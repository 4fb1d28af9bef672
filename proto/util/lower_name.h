/* Private macros that convert a table entry's NAME to lowercase at compile time. Each name is then spelled
 * once and needs neither mutable storage nor a caller's buffer. */
#ifndef PROTO_UTIL_LOWER_NAME_H
#define PROTO_UTIL_LOWER_NAME_H

#define LOWER_NAME_AT(s, i) ((s)[(i) < sizeof(s) ? (i) : sizeof(s) - 1])
#define LOWER_NAME_CHAR(s, i)                                                                                \
    (char)(LOWER_NAME_AT(s, i) >= 'A' && LOWER_NAME_AT(s, i) <= 'Z' ? LOWER_NAME_AT(s, i) + ('a' - 'A')      \
                                                                    : LOWER_NAME_AT(s, i))
#define LOWER_NAME_4(s, i)                                                                                   \
    LOWER_NAME_CHAR(s, i), LOWER_NAME_CHAR(s, (i) + 1), LOWER_NAME_CHAR(s, (i) + 2),                         \
        LOWER_NAME_CHAR(s, (i) + 3)
#define LOWER_NAME_MAX 28

/* Expands to the initializer of a char array of LOWER_NAME_MAX bytes. */
#define LOWER_NAME(s)                                                                                        \
    {                                                                                                        \
        LOWER_NAME_4(s, 0), LOWER_NAME_4(s, 4), LOWER_NAME_4(s, 8), LOWER_NAME_4(s, 12),                     \
            LOWER_NAME_4(s, 16), LOWER_NAME_4(s, 20), LOWER_NAME_4(s, 24)                                    \
    }
#define LOWER_NAME_FITS(s) (sizeof(s) <= LOWER_NAME_MAX)

#endif
