/* Defines HAS_ADDRESS_SANITIZER as 1 or 0, for GCC and clang. */
#ifndef PROTO_UTIL_SANITIZER_H
#define PROTO_UTIL_SANITIZER_H

#if defined(__SANITIZE_ADDRESS__)
#define HAS_ADDRESS_SANITIZER 1
#elif defined(__has_feature)
#define HAS_ADDRESS_SANITIZER __has_feature(address_sanitizer)
#else
#define HAS_ADDRESS_SANITIZER 0
#endif

#endif
