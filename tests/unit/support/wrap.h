/* Replaces a function for its callers in other files; the original is __real_NAME. The program's
 * CMakeLists.txt must pass the name to wrap_functions. */
#ifndef UNIT_SUPPORT_WRAP_H
#define UNIT_SUPPORT_WRAP_H

#define WRAP(type, name, ...)                                                                                \
    type __real_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__);                                                                         \
    type __wrap_##name(__VA_ARGS__)

#endif
