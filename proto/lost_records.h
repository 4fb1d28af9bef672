/* The texts that explain a loss of records in every protocol and command. */
#ifndef PROTO_LOST_RECORDS_H
#define PROTO_LOST_RECORDS_H

/* For ERR_CORRUPT, if a reader has reached lost records. */
#define LOST_RECORDS_MESSAGE                                                                                 \
    "the next records are corrupt, and no replica has an intact copy; an operator can check "                \
    "`flotilla cluster losses`, and continue with `flotilla cluster accept-loss`"

/* Every command that can make logs skip offsets shows this before they do. */
#define OFFSET_JUMP_NOTICE                                                                                   \
    "The offsets of each log that may have lost records jump to about 15 digits, so that none is issued "    \
    "twice. Tools that subtract offsets, such as Spark, need help: see docs/how-to/restore.md. On nodes "    \
    "with the setting unsafe-offset-jump, topics jump by that number instead."
/* Replaces that notice where the setting is known. Its argument is a long long. */
#define SMALL_JUMP_NOTICE                                                                                    \
    "The offsets of each topic's partition that may have lost records jump by %lld, the setting "            \
    "unsafe-offset-jump. One that has lost more records issues offsets twice. Queues and internal topics "   \
    "keep the large jump: see docs/how-to/restore.md."

#endif
