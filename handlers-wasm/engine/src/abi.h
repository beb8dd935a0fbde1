// Converts between JavaScript values and the canonical ABI of components, driven by tables of the contract's types.
// tools/bindings.py generates the tables from the WIT files.
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "quickjs.h"

#define IMPORT(interface, name) __attribute__((import_module(interface), import_name(name)))
#define EXPORT(name) __attribute__((export_name(name)))

typedef enum { BOOL, U8, U16, U32, U64, STRING, BYTES, LIST, TUPLE, RECORD, ENUM, OPTION, VARIANT, HANDLE } Kind;

typedef struct Type Type;

// A field, a case, or the element of a list. A case without a payload has no type.
typedef struct {
    const char *name;
    const Type *type;
    uint32_t offset;
} Member;

struct Type {
    Kind kind;
    uint32_t size;
    uint32_t count;
    const Member *members;
    // Releases a handle.
    void (*drop)(uint32_t handle);
};

// An imported function. `call` takes the parameters from memory, laid out as a tuple, and writes the result to memory.
typedef struct {
    // Without its version.
    const char *interface;
    const char *name;
    // Whether the first parameter is `this`.
    bool is_method;
    // Whether the result is a WIT `result`, whose error is thrown.
    bool throws;
    const Type *parameters;
    const Type *result;
    void (*call)(const uint8_t *parameters, uint8_t *result);
} Function;

// A string or a list in linear memory.
typedef struct {
    uint8_t *data;
    uint32_t length;
} Slice;

// The buffers that a lowered value points to.
typedef struct Buffer Buffer;

// Ends with an entry that has no name.
extern const Function contract_functions[];
extern const Type *const contract_event, *const contract_handle_result, *const contract_description;

void abi_init(JSRuntime *runtime);

// Reads a value, and frees the buffers that the host allocated for it.
JSValue abi_lift(JSContext *ctx, const Type *type, const uint8_t *from);

// Writes a value to zeroed memory. If it does not fit the type, throws a TypeError about `name` and returns false.
bool abi_lower(JSContext *ctx, const Type *type, const char *name, JSValueConst value, uint8_t *to, Buffer **buffers);

// The object with the functions of an interface, whose name may have a version. Undefined if it is unknown.
JSValue abi_interface(JSContext *ctx, const char *name);
