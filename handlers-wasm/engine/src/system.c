// Memory, clocks, entropy and standard error on WASI 0.2. See system.h.
//
// The C library is written for WASI 0.1. Its few functions that would call the system are replaced here, so the
// component needs no adapter.

#include "system.h"

#include <errno.h>
#include <malloc.h>
#include <stdlib.h>
#include <string.h>

#include "abi.h"

// The most that `blocking-write-and-flush` takes.
#define MAX_WRITE 4096
#define REALTIME_CLOCK 0

typedef struct {
    uint64_t seconds;
    uint32_t nanoseconds;
} Datetime;

IMPORT("wasi:clocks/wall-clock@0.2.12", "now") void wall_now(Datetime *result);
IMPORT("wasi:clocks/monotonic-clock@0.2.12", "now") uint64_t monotonic_now(void);
IMPORT("wasi:random/random@0.2.12", "get-random-bytes") void get_random_bytes(uint64_t length, Slice *result);
IMPORT("wasi:cli/stderr@0.2.12", "get-stderr") uint32_t get_stderr(void);
IMPORT("wasi:io/streams@0.2.12", "[method]output-stream.blocking-write-and-flush")
void write_and_flush(uint32_t stream, const char *data, size_t length, uint32_t result[3]);

static void *or_trap(void *memory) {
    if (!memory) __builtin_trap();
    return memory;
}

void *allocate(uint64_t size) { return or_trap(size <= SIZE_MAX ? calloc(1, size ? size : 1) : NULL); }

EXPORT("cabi_realloc") void *cabi_realloc(void *old, size_t old_size, size_t alignment, size_t size) {
    return size ? or_trap(realloc(old_size ? old : NULL, size)) : (void *)alignment;
}

static void *engine_calloc(void *opaque, size_t count, size_t size) { return allocate((uint64_t)count * size); }
static void *engine_malloc(void *opaque, size_t size) { return or_trap(malloc(size ? size : 1)); }
static void engine_free(void *opaque, void *memory) { free(memory); }
static void *engine_realloc(void *opaque, void *old, size_t size) { return or_trap(realloc(old, size ? size : 1)); }
static size_t engine_usable_size(const void *memory) { return malloc_usable_size((void *)memory); }

static int random_bytes(void *opaque, uint8_t *buffer, size_t length) {
    for (Slice bytes; length > 0; buffer += bytes.length, length -= bytes.length) {
        get_random_bytes(length, &bytes);
        memcpy(buffer, bytes.data, bytes.length);
        free(bytes.data);
    }
    return 0;
}

const JSRuntimeOptions runtime_options = {
    .version = JS_RUNTIME_OPTIONS_VERSION,
    .malloc_functions =
        &(JSMallocFunctions){engine_calloc, engine_malloc, engine_free, engine_realloc, engine_usable_size},
    .random_bytes = random_bytes,
};

_Noreturn void die(const char *message) {
    uint32_t result[3];
    write_and_flush(get_stderr(), message, strnlen(message, MAX_WRITE), result);
    __builtin_trap();
}

// The calls of WASI 0.1 that the C library contains.
#define PREVIEW1(name) int32_t __imported_wasi_snapshot_preview1_##name

PREVIEW1(random_get)(uint8_t *buffer, size_t length) { return random_bytes(NULL, buffer, length); }

PREVIEW1(clock_time_get)(uint32_t clock, uint64_t precision, uint64_t *nanoseconds) {
    if (clock == REALTIME_CLOCK) {
        Datetime now;
        wall_now(&now);
        *nanoseconds = now.seconds * 1000000000 + now.nanoseconds;
    } else {
        *nanoseconds = monotonic_now();
    }
    return 0;
}

// QuickJS has debug output for standard output. There are no file descriptors.
int close(int fd) { return -1; }
PREVIEW1(fd_fdstat_get)(uint32_t fd, void *status) { return EBADF; }
PREVIEW1(fd_seek)(uint32_t fd, int64_t offset, uint32_t whence, uint64_t *position) { return EBADF; }
PREVIEW1(fd_write)(uint32_t fd, const void *buffers, size_t count, size_t *written) { return EBADF; }
