/* The tree of a compiled filter policy. Internal to filter_policy.h. */
#ifndef SELECTOR_FILTER_RULE_H
#define SELECTOR_FILTER_RULE_H

#include "node/selector/filter_policy.h"
#include <jansson.h>

enum rule_kind {
    /* These combine conditions on the message. RULE_ANY also combines tests of a value. */
    RULE_ALL,
    RULE_ANY,
    RULE_FIELD, /* `text` is a path with periods. One of its values must pass one of the operands. */
    /* The others test a value. */
    RULE_NONE_OF,
    RULE_PRESENT,
    RULE_ABSENT,
    RULE_CONSTANT,
    RULE_RANGE,
    RULE_EQUAL,
    RULE_CASELESS,
    RULE_PREFIX,
    RULE_SUFFIX,
    RULE_WILDCARD, /* Two or more operands hold the texts around the asterisks, from last to first. */
    RULE_NETWORK,  /* `text` is the address, of 4 or 16 bytes. */
};

struct filter_rule {
    enum rule_kind kind;
    union {
        json_type constant;
        unsigned prefix_bits;
    };
    struct filter_rule *operands, *next;
    double low, high; /* Both are included, and are results of filter_number. */
    size_t size;
    char text[];
};

struct filter_policy {
    enum filter_scope scope;
    struct filter_rule *root;
};

/* Returns the number in the unit in which SNS compares, which is the fifth decimal place. */
double filter_number(double number);
/* Parses an IPv4 or IPv6 address, and returns its size, or 0. */
size_t filter_address(const char *text, size_t size, unsigned char address[16]);

#endif
