/* The advice about a data directory that a node cannot use. Only this file may advise giving one up, which
 * tests/style/test_directory_advice.py checks: a program that rejects a directory cannot know whether another
 * copy of its records exists. */
#ifndef PROTO_DIRECTORY_ADVICE_H
#define PROTO_DIRECTORY_ADVICE_H

/* `purpose` is a literal that begins the last sentence, such as "To use this machine again". The text has no
 * final period. */
#define SET_ASIDE_ADVICE(purpose)                                                                            \
    "Keep the data directory: it may have the only copy of some records, which `flotilla log dump "          \
    "--records` reads if you pass it the whole directory. " purpose                                          \
    ", move the directory aside, and start on an empty one"

/* For a member whose directory is damaged. */
#define REFILL_ADVICE                                                                                        \
    SET_ASIDE_ADVICE("To copy the replicated logs again while all other nodes are up and in sync")           \
    ". For a cluster's only node, see docs/how-to/restore.md"

/* For a node that is not a member. */
#define REJOIN_ADVICE SET_ASIDE_ADVICE("To use this machine again") " with --join"

/* For an older copy of a member's directory. */
#define OUTDATED_COPY_ADVICE                                                                                 \
    "Start it on the original. If that is lost and all other nodes run, `flotillad --accept-restored-copy` " \
    "with the node's settings keeps the copy's records. If most nodes are copies, they may have "            \
    "acknowledged records that no other node has: keep every directory, and see "                            \
    "docs/how-to/lost-majority.md"

#endif
