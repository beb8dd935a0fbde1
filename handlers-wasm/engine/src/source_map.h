// Looks up a position in the `mappings` of a source map. JavaScript would take too much CPU time for a large bundle.
#pragma once

#include <stdbool.h>
#include <stdint.h>

// Both count from 0.
typedef struct {
    uint32_t source;
    uint32_t line;
} Origin;

// Finds where the code at a line and a column of the bundle, counted from 0, came from.
bool source_map_find(const char *mappings, uint32_t line, uint32_t column, Origin *origin);
