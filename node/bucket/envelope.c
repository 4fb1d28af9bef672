/* A frame, with big-endian numbers:
 *
 *   "FLO1" | key id (4) | salt (16) | last-frame bit and size (4) | CRC of these (4) | content | tag (16)
 *
 * The header's own checksum distinguishes a key that this node lacks from a corrupt key id, and the magic
 * number of another version from a corrupt one. The nonce is the frame's number and the header is
 * authenticated, as in the STREAM construction of Hoang, Reyhanitabar, Rogaway and Vizar. */
#include "node/bucket/envelope.h"
#include "node/base/assert.h"
#include "proto/bytes.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#define MAGIC      "FLO1"
#define KEY_LABEL  "flotilla archive object"
#define LAST_FRAME UINT32_C(0x80000000)

enum {
    KEY_ID_AT = 4,
    SALT_AT = 8,
    SIZE_AT = 24,
    CRC_AT = 28,
    HEADER_SIZE = 32,
    TAG_SIZE = 16,
    NONCE_SIZE = 12
};
_Static_assert(HEADER_SIZE + TAG_SIZE == ENVELOPE_OVERHEAD_BYTES, "the overhead is the header and the tag");

struct envelope_frame {
    uint64_t number;
    unsigned char *header; /* The content and the tag follow it. */
    size_t size;           /* Of the content. */
};

static EVP_CIPHER_CTX *create_cipher(const uint8_t key[SECRET_KEY_SIZE], const uint8_t *salt,
                                     const char *name, bool encrypts)
{
    struct bytes context = {0};
    unsigned char derived[EVP_MAX_MD_SIZE];
    bytes_append(&context, KEY_LABEL, strlen(KEY_LABEL));
    bytes_append(&context, salt, ENVELOPE_SALT_SIZE);
    bytes_append(&context, name, strlen(name));
    EVP_CIPHER_CTX *cipher = memory_checked(EVP_CIPHER_CTX_new());
    bool ok = HMAC(EVP_sha256(), key, SECRET_KEY_SIZE, context.data, context.size, derived, NULL) != NULL &&
              EVP_CipherInit_ex2(cipher, EVP_aes_256_gcm(), derived, NULL, encrypts, NULL) == 1;
    ASSERT(ok);
    explicit_bzero(derived, sizeof derived);
    bytes_close(&context);
    return cipher;
}

/* Transforms `in` into the frame's content, and writes or checks the tag. */
static bool run_cipher(EVP_CIPHER_CTX *cipher, bool encrypts, struct envelope_frame f,
                       const unsigned char *in)
{
    unsigned char nonce[NONCE_SIZE] = {0}, *content = f.header + HEADER_SIZE, *tag = content + f.size;
    int written;
    store_be64(nonce + NONCE_SIZE - sizeof f.number, f.number);
    return EVP_CipherInit_ex2(cipher, NULL, NULL, nonce, encrypts, NULL) == 1 &&
           EVP_CipherUpdate(cipher, NULL, &written, f.header, HEADER_SIZE) == 1 &&
           (f.size == 0 || EVP_CipherUpdate(cipher, content, &written, in, (int)f.size) == 1) &&
           (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG_SIZE, tag) == 1) &&
           EVP_CipherFinal_ex(cipher, tag, &written) == 1 &&
           (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_SIZE, tag) == 1);
}

static void compute_unencrypted_tag(const char *name, struct envelope_frame f, unsigned char tag[TAG_SIZE])
{
    store_be64(tag, f.number);
    store_be32(tag + 8, crc32c(0, name, strlen(name)));
    store_be32(tag + 12, crc32c(0, f.header + HEADER_SIZE, f.size));
}

size_t envelope_size(size_t content_size)
{
    size_t frames = max_size(1, (content_size + ENVELOPE_CONTENT_BYTES - 1) / ENVELOPE_CONTENT_BYTES);
    return content_size + frames * ENVELOPE_OVERHEAD_BYTES;
}

void envelope_seal(const struct envelope_keys *k, const char *name, const uint8_t salt[ENVELOPE_SALT_SIZE],
                   struct slice content, unsigned char *out)
{
    EVP_CIPHER_CTX *cipher = k->keys.ids.count > 0 ? create_cipher(k->keys.keys[0], salt, name, true) : NULL;
    const unsigned char *in = content.size > 0 ? content.data : out;
    size_t left = content.size;
    for (uint64_t number = 0; number == 0 || left > 0; number++) {
        struct envelope_frame f = {number, out + number * ENVELOPE_FRAME_BYTES,
                                   min_size(left, ENVELOPE_CONTENT_BYTES)};
        left -= f.size;
        memcpy(f.header, MAGIC, KEY_ID_AT);
        store_be32(f.header + KEY_ID_AT, cipher != NULL ? k->keys.ids.items[0] : 0);
        memcpy(f.header + SALT_AT, salt, ENVELOPE_SALT_SIZE);
        store_be32(f.header + SIZE_AT, (uint32_t)f.size | (left == 0 ? LAST_FRAME : 0));
        store_be32(f.header + CRC_AT, crc32c(0, f.header, CRC_AT));
        if (cipher != NULL) {
            bool ok = run_cipher(cipher, true, f, in);
            ASSERT(ok);
        } else {
            memcpy(f.header + HEADER_SIZE, in, f.size);
            compute_unencrypted_tag(name, f, f.header + HEADER_SIZE + f.size);
        }
        in += f.size;
    }
    EVP_CIPHER_CTX_free(cipher);
}

static bool has_intact_header(const unsigned char *header)
{
    return load_be32(header + CRC_AT) == crc32c(0, header, CRC_AT);
}

/* Returns NULL and completes the frame, or returns the reason why its header is corrupt. */
static const char *parse_header(struct envelope_frame *f, size_t available, bool *is_last)
{
    if (available < ENVELOPE_OVERHEAD_BYTES)
        return "it is truncated";
    if (!has_intact_header(f->header))
        return "the header of a frame is corrupt";
    *is_last = (load_be32(f->header + SIZE_AT) & LAST_FRAME) != 0;
    f->size = load_be32(f->header + SIZE_AT) & ~LAST_FRAME;
    if (f->size > ENVELOPE_CONTENT_BYTES || (!*is_last && f->size != ENVELOPE_CONTENT_BYTES))
        return "a frame has an invalid size";
    if (f->size > available - ENVELOPE_OVERHEAD_BYTES)
        return "it is truncated";
    return *is_last && f->size < available - ENVELOPE_OVERHEAD_BYTES ? "bytes follow its end" : NULL;
}

/* Returns NULL, or the reason why there is no key. An unencrypted object needs no cipher. */
static const char *select_key(const struct envelope_keys *k, const char *name, const unsigned char *header,
                              EVP_CIPHER_CTX **cipher)
{
    uint32_t id = load_be32(header + KEY_ID_AT);
    if (id == 0)
        return k->accepts_unencrypted ? NULL : "it is not encrypted; set archive-unencrypted to accept that";
    for (unsigned i = 0; i < k->keys.ids.count; i++) {
        if (k->keys.ids.items[i] == id) {
            *cipher = create_cipher(k->keys.keys[i], header + SALT_AT, name, false);
            return NULL;
        }
    }
    return "it is encrypted with another key; add that key to archive-key-file";
}

static bool open_frame(EVP_CIPHER_CTX *cipher, const char *name, struct envelope_frame f)
{
    unsigned char expected[TAG_SIZE];
    if (cipher != NULL)
        return run_cipher(cipher, false, f, f.header + HEADER_SIZE);
    compute_unencrypted_tag(name, f, expected);
    return memcmp(expected, f.header + HEADER_SIZE + f.size, TAG_SIZE) == 0;
}

int envelope_open(const struct envelope_keys *k, const char *name, uint64_t first_frame, struct slice frames,
                  struct envelope_result *r)
{
    EVP_CIPHER_CTX *cipher = NULL;
    unsigned char common[SIZE_AT]; /* The part of the header that all frames share. */
    struct envelope_frame f = {first_frame, frames.data, 0};
    *r = (struct envelope_result){0};
    if (frames.size >= HEADER_SIZE && memcmp(f.header, MAGIC, KEY_ID_AT) != 0 &&
        has_intact_header(f.header)) {
        r->reason = "it " ENVELOPE_OTHER_FORMAT;
        return ERR_UNSUPPORTED_VERSION;
    }
    if ((r->reason = parse_header(&f, frames.size, &r->has_end)) != NULL)
        return ERR_CORRUPT;
    if ((r->reason = select_key(k, name, f.header, &cipher)) != NULL)
        return ERR_WRONG_KEY;
    memcpy(common, f.header, sizeof common);
    r->has_old_key = load_be32(common + KEY_ID_AT) != (k->keys.ids.count > 0 ? k->keys.ids.items[0] : 0);
    for (size_t left = frames.size; r->reason == NULL;) {
        if (memcmp(common, f.header, sizeof common) != 0 || !open_frame(cipher, name, f)) {
            r->reason = "its checksum does not match; it is corrupt, or was stored under another name";
            ERR_clear_error(); /* TLS shares the thread's queue of errors. */
            break;
        }
        memmove(frames.data + r->size, f.header + HEADER_SIZE, f.size);
        r->size += f.size;
        left -= f.size + ENVELOPE_OVERHEAD_BYTES;
        if (left == 0)
            break;
        f = (struct envelope_frame){f.number + 1, f.header + ENVELOPE_FRAME_BYTES, 0};
        r->reason = parse_header(&f, left, &r->has_end);
    }
    EVP_CIPHER_CTX_free(cipher);
    return r->reason == NULL ? 0 : ERR_CORRUPT;
}
