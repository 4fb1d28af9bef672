/* The limits on the names in a group of any kind, in bytes. */
#ifndef PROTO_GROUP_LIMITS_H
#define PROTO_GROUP_LIMITS_H

enum { GROUP_NAME_MAX = 255, GROUP_MEMBER_ID_MAX = 64 };

#endif
