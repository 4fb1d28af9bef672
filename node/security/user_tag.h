/* A number that stands for a user in stored records, where it names the creator of an entry for the user's
 * share (session/creators.h). It grants no right: two users with one tag would merely have one share. */
#ifndef SECURITY_USER_TAG_H
#define SECURITY_USER_TAG_H

#include <stdint.h>

/* Returns 0 for NULL and "", and otherwise a positive number of 48 bits, which takes 8 bytes as a protobuf
 * field. The function must never change. */
uint64_t user_tag(const char *user);

enum { USER_TAG_TEXT_SIZE = 24 };
/* Returns a name for the share of a user of whom only the tag is known, or NULL for the tag 0. It begins with
 * USER_TAG_PREFIX, which no user's name does. */
#define USER_TAG_PREFIX "User:#"
const char *user_tag_format(uint64_t tag, char text[USER_TAG_TEXT_SIZE]);

#endif
