/* The text with which every protocol explains ERR_CORRUPT to a reader that has reached lost records. */
#ifndef PROTO_LOST_RECORDS_H
#define PROTO_LOST_RECORDS_H

#define LOST_RECORDS_MESSAGE                                                                                 \
    "the next records are corrupt, and no replica has an intact copy; an operator can check "                \
    "`flotilla cluster losses`, and continue with `flotilla cluster accept-loss`"

#endif
