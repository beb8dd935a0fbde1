// The system calls of WASI 0.1 that the C and C++ libraries need, on top of the contract.
//
// Standard output and error go to the log, line by line. There is no input, environment or file.

#include <cstdarg>
#include <cstdio>
#include <cstring>
#include <wasi/api.h>

#include "abi.hpp"

/// The C++ library calls this where it would throw. Its own version writes no newline, so the reason would be lost.
void std::__libcpp_verbose_abort(const char *format, ...) noexcept {
    char reason[256];
    std::va_list arguments;
    va_start(arguments, format);
    std::vsnprintf(reason, sizeof reason, format, arguments);
    va_end(arguments);
    picored::log(picored::Level::error, reason);
    std::abort();
}

// The C library imports each system call under this name, and a definition replaces the import.
#define SYSTEM_CALL(name) __imported_wasi_snapshot_preview1_##name

extern "C" {

int SYSTEM_CALL(fd_write)(int fd, const __wasi_ciovec_t *parts, size_t count, size_t *written) {
    if (fd != 1 && fd != 2) return __WASI_ERRNO_BADF;
    static std::string unfinished[2];
    std::string &line = unfinished[fd - 1];
    *written = 0;
    for (const auto &part : std::span(parts, count)) {
        for (const char byte : std::span(part.buf, part.buf_len)) {
            if (byte != '\n')
                line += byte;
            else
                picored::log(fd == 1 ? picored::Level::info : picored::Level::warn, std::exchange(line, {}));
        }
        *written += part.buf_len;
    }
    return 0;
}

/// The standard streams look like terminals, so that the C library flushes each line.
int SYSTEM_CALL(fd_fdstat_get)(int fd, __wasi_fdstat_t *status) {
    *status = {};
    status->fs_filetype = __WASI_FILETYPE_CHARACTER_DEVICE;
    return fd <= 2 ? 0 : __WASI_ERRNO_BADF;
}

int SYSTEM_CALL(fd_read)(int, const __wasi_iovec_t *, size_t, size_t *) { return __WASI_ERRNO_BADF; }

int SYSTEM_CALL(fd_seek)(int, int64_t, int, uint64_t *) { return __WASI_ERRNO_SPIPE; }

int SYSTEM_CALL(fd_close)(int) { return __WASI_ERRNO_BADF; }

/// The parts of the C library that are written in Zig name their imports in another way.
int zig_fd_close(int) __asm__("fd_close|wasi_snapshot_preview1");
int zig_fd_close(int) { return __WASI_ERRNO_BADF; }

int SYSTEM_CALL(environ_sizes_get)(size_t *count, size_t *bytes) {
    *count = *bytes = 0;
    return 0;
}

int SYSTEM_CALL(environ_get)(char **, char *) { return 0; }

int SYSTEM_CALL(clock_time_get)(int clock, int64_t, uint64_t *nanoseconds) {
    if (clock == __WASI_CLOCKID_REALTIME) {
        const auto now = picored::abi::result_of(wasi_clocks_wall_clock_now);
        *nanoseconds = now.seconds * 1'000'000'000 + now.nanoseconds;
    } else {
        *nanoseconds = wasi_clocks_monotonic_clock_now();
    }
    return 0;
}

int SYSTEM_CALL(random_get)(uint8_t *bytes, size_t count) {
    contract_list_u8_t random;
    wasi_random_random_get_random_bytes(count, &random);
    std::memcpy(bytes, random.ptr, random.len);
    contract_list_u8_free(&random);
    return 0;
}

void SYSTEM_CALL(proc_exit)(int) { __builtin_trap(); }
}
