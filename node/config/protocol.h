/* The part of a protocol's descriptor (frontend/common/frontend.h) that the settings and the tool need. */
#ifndef CONFIG_PROTOCOL_H
#define CONFIG_PROTOCOL_H

enum { PROTOCOLS_MAX = 16 };

struct protocol {
    const char *name; /* That of its folder in node/frontend. */
};

#endif
