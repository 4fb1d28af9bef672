/* The version of this build, which CMakeLists.txt sets. It is for people to read: programs compare feature
 * levels and protocol versions instead. Only version.c contains it, so a new version recompiles one file. */
#ifndef FLOTILLA_PROTO_VERSION_H
#define FLOTILLA_PROTO_VERSION_H

enum { VERSION_TEXT_MAX = 32 }; /* bytes of version_text, with the terminator */

extern const char *const version_text;       /* "1.2.3" or "1.2.3-rc.1" */
extern const char *const version_of_node;    /* "flotillad/1.2.3" */
extern const char *const version_of_library; /* "libflotilla 1.2.3" */

#endif
