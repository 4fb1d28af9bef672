/* Keeps the descriptors 0 to 2 from being reused in a program that was started without them. */
#ifndef PROTO_UTIL_STANDARD_FDS_H
#define PROTO_UTIL_STANDARD_FDS_H

/* Opens /dev/null on each closed standard descriptor. Otherwise a file or a socket would get its number and
 * receive the program's messages, and libuv would abort when it closes it. Reading the input and writing the
 * outputs still fail with EBADF, so no output is lost unnoticed. Call it first in main. */
void standard_fds_reserve(void);

#endif
