/* Includes cmocka together with the standard headers that must precede it. */
#ifndef TESTS_PROTO_HELPER_CMOCKA_H
#define TESTS_PROTO_HELPER_CMOCKA_H

/* clang-format off */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
/* clang-format on */

#endif
