// The runtime for exceptions. Zig builds its C++ library for WebAssembly without one, but ships the sources.

#define _LIBCPP_BUILDING_LIBRARY
#define _LIBCXXABI_BUILDING_LIBRARY

#include <libcxxabi/src/cxa_exception.cpp>
#include <libcxxabi/src/cxa_exception_storage.cpp>
#include <libcxxabi/src/cxa_personality.cpp>

// Each `throw` is a WebAssembly exception with this tag.
__asm__(".tagtype __cpp_exception i32\n.globl __cpp_exception\n__cpp_exception:");
