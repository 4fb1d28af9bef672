/* The table of file formats. */
#include "node/base/file_format.h"
#include "node/base/feature_level.h"

static const struct file_format formats[FILE_KINDS] = {
    [FILE_IDENTITY] = {"flotilla identity", DATA_FORMAT_VERSION, .is_derived = false},
    [FILE_ADDRESSES] = {"flotilla addresses", 1, .is_derived = false},
    [FILE_CORES] = {"flotilla cores", 1, .is_derived = true},
    [FILE_REMOTE_LOCATION] = {"flotilla remote-location", 1, .is_derived = true},
    [FILE_RESTORE_STATE] = {"flotilla restore-state", 1, .is_derived = false},
    [FILE_WAL_POINTER] = {"flotilla wal-region", 1, .is_derived = false},
    [FILE_JOURNAL] = {"FTJN", 1, .is_derived = false},
    [FILE_WAL] = {"FTWL", 1, .is_derived = false},
    [FILE_INDEX] = {"FTIX", 1, .is_derived = true},
    [FILE_CLEAN_MARKER] = {"FTCL", 1, .is_derived = true},
    [FILE_TRACE_INDEX] = {"FTTR", 2, .is_derived = true},
    [FILE_SIDE_INDEX] = {"FTSD", 1, .is_derived = true},
    [FILE_SUBJECT_INDEX] = {"FTSJ", 1, .is_derived = true},
    [FILE_ID_INDEX] = {"FTID", 1, .is_derived = true},
    [FILE_MESSAGE_HISTORY] = {"FTMH", 1, .is_derived = true},
};

struct file_format file_format_of(enum file_kind kind)
{
    return formats[kind];
}
