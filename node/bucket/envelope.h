/* The stored form of an object: a series of frames, each of which can be verified and decrypted by itself.
 * docs/reference/archive.md specifies the format. All functions may run on any thread. */
#ifndef BUCKET_ENVELOPE_H
#define BUCKET_ENVELOPE_H

#include "node/security/secret_keys.h"

enum {
    ENVELOPE_CONTENT_BYTES = 64 * 1024, /* Of every frame but the last. */
    ENVELOPE_OVERHEAD_BYTES = 48,       /* Of every frame. */
    ENVELOPE_FRAME_BYTES = ENVELOPE_CONTENT_BYTES + ENVELOPE_OVERHEAD_BYTES,
    ENVELOPE_SALT_SIZE = 16,
};

#define ENVELOPE_OTHER_FORMAT                                                                                \
    "has the format of another version of Flotilla; run that version, or choose an empty archive"

struct envelope_keys {
    struct secret_keys keys; /* The first one encrypts. Without any, objects only get checksums. */
    bool accepts_unencrypted;
};

size_t envelope_size(size_t content_size);
/* Writes envelope_size(content.size) bytes. The salt must be random, because it makes the key unique. */
void envelope_seal(const struct envelope_keys *k, const char *name, const uint8_t salt[ENVELOPE_SALT_SIZE],
                   struct slice content, unsigned char *out);

struct envelope_result {
    size_t size;        /* Of the content. */
    bool has_end;       /* The object's last frame was among the frames. */
    bool has_old_key;   /* envelope_seal would use another key. */
    const char *reason; /* After an error: a static text. */
};
/* Replaces consecutive frames, which begin with number `first_frame`, with their content. Returns 0,
 * ERR_CORRUPT, ERR_WRONG_KEY or ERR_UNSUPPORTED_VERSION. */
int envelope_open(const struct envelope_keys *k, const char *name, uint64_t first_frame, struct slice frames,
                  struct envelope_result *result);

#endif
