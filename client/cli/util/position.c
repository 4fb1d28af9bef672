/* Parses offsets and times, and resolves them to offsets. */
#include "client/cli/util/position.h"

#include "client/cli/base/library_error.h"
#include "proto/util/units.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

/* Parses the rest of a time: nothing, "Z", "UTC", or an offset such as "+02:00", "-0330" or "+02". Names such
 * as "IST" are ambiguous, and strptime's %z also accepts offsets that no zone has. */
static bool parse_zone(const char *text, int *east_minutes)
{
    int digits[4] = {0}, count = 0;
    *east_minutes = 0;
    text += text[0] == ' ';
    if (text[0] != '+' && text[0] != '-')
        return text[0] == 0 || strcasecmp(text, "Z") == 0 || strcasecmp(text, "UTC") == 0;
    const char *at = text + 1;
    while (count < 4 && isdigit((unsigned char)*at)) {
        digits[count++] = *at++ - '0';
        at += count == 2 && at[0] == ':' && at[1] != 0;
    }
    int hours = 10 * digits[0] + digits[1], minutes = 10 * digits[2] + digits[3];
    *east_minutes = (text[0] == '-' ? -1 : 1) * (60 * hours + minutes);
    return *at == 0 && (count == 2 || count == 4) && hours < 24 && minutes < 60;
}

bool position_parse_time(const char *text, int64_t *milliseconds)
{
    static const char *const formats[] = {"%Y-%m-%dT%H:%M:%S", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M",
                                          "%Y-%m-%d %H:%M", "%Y-%m-%d"};
    for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++) {
        struct tm parts = {0};
        const char *end = strptime(text, formats[i], &parts);
        int fraction_ms = 0, east_minutes;
        /* Only the first two formats have seconds. */
        if (end != NULL && i < 2 && (end[0] == '.' || end[0] == ',') && isdigit((unsigned char)end[1])) {
            end++;
            for (int unit_ms = 100; isdigit((unsigned char)*end); unit_ms /= 10) {
                fraction_ms += (*end++ - '0') * unit_ms;
            }
        }
        /* A date alone takes no offset, because "2026-03-01-10:00" is more likely a mistyped time. */
        if (end != NULL && parse_zone(end, &east_minutes) && (i < 4 || east_minutes == 0)) {
            int month = parts.tm_mon;
            *milliseconds = ((int64_t)timegm(&parts) - 60 * east_minutes) * 1000 + fraction_ms;
            return parts.tm_mon == month; /* timegm turns February 31 into a day in March. */
        }
    }
    int64_t ago = 0;
    /* A relative time needs a unit, because "-5" could be mistaken for a number of records. */
    if (text[0] == '-' && isalpha((unsigned char)text[strlen(text) - 1]) &&
        units_parse_duration(text + 1, &ago)) {
        *milliseconds = cli_wall_ms() - ago;
        return true;
    }
    return false;
}

bool position_parse(const struct cli_command *command, const char *option, const char *text,
                    enum flotilla_start *start, int64_t *value)
{
    char *end;
    *value = 0;
    if (strcmp(text, "beginning") == 0 || strcmp(text, "earliest") == 0) {
        *start = FLOTILLA_START_BEGINNING;
        return true;
    }
    if (strcmp(text, "end") == 0 || strcmp(text, "latest") == 0) {
        *start = FLOTILLA_START_END;
        return true;
    }
    if (position_parse_time(text, value)) {
        *start = FLOTILLA_START_TIME;
        return true;
    }
    *start = FLOTILLA_START_OFFSET;
    *value = strtoll(text, &end, 10);
    if (end == text || *end != 0 || *value < 0) {
        cli_error(command,
                  "%s takes beginning, end, an offset, " POSITION_TIME_HELP " or a time ago (-5m), "
                  "not \"%s\"",
                  option, text);
        return false;
    }
    return true;
}

int position_resolve(struct flotilla_client *client, const char *topic, int32_t partition,
                     enum flotilla_start start, int64_t value, int timeout_ms, int64_t *offset,
                     struct error *error)
{
    int64_t time = start == FLOTILLA_START_BEGINNING ? FLOTILLA_OFFSET_BEGINNING
                   : start == FLOTILLA_START_TIME    ? value
                                                     : FLOTILLA_OFFSET_END;
    *offset = value;
    if (start == FLOTILLA_START_OFFSET) {
        return 0;
    }
    int rc = library_result(error, flotilla_offset_list(client, topic, partition, time, timeout_ms, offset,
                                                        LIBRARY_ERROR(error)));
    if (rc == 0 && *offset < 0) { /* No record is that recent, so use the end of the partition. */
        rc = library_result(error, flotilla_offset_list(client, topic, partition, FLOTILLA_OFFSET_END,
                                                        timeout_ms, offset, LIBRARY_ERROR(error)));
    }
    return rc;
}
