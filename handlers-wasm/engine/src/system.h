// What the engine needs of an operating system: memory, clocks, entropy and standard error.
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "quickjs.h"

// Returns zeroed memory. Like all allocations here it traps if the host refuses more, so that the host reports its
// memory limit and a script cannot catch the failure.
void *allocate(uint64_t size);

// Makes QuickJS use that allocator, and the host's entropy.
extern const JSRuntimeOptions runtime_options;

// Writes a message to standard error and traps.
_Noreturn void die(const char *message);
