// Converts between JavaScript values and the canonical ABI, and calls the host. See abi.h.

#include "abi.h"

#include <stdlib.h>
#include <string.h>

#include "system.h"
#include "utf8.h"

struct Buffer {
    Buffer *next;
    _Alignas(8) uint8_t data[];
};

typedef struct {
    const Type *type;
    uint32_t index;
} Handle;

static JSClassID handle_class;

static JSValue call(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv, int index);

static void drop_handle(JSRuntime *runtime, JSValueConst object) {
    Handle *handle = JS_GetOpaque(object, handle_class);
    handle->type->drop(handle->index);
    free(handle);
}

void abi_init(JSRuntime *runtime) {
    JS_NewClassID(runtime, &handle_class);
    JS_NewClass(runtime, handle_class, &(JSClassDef){.class_name = "Resource", .finalizer = drop_handle});
}

static void define(JSContext *ctx, JSValueConst object, const char *name, JSValue value) {
    JS_DefinePropertyValueStr(ctx, object, name, value, JS_PROP_C_W_E);
}

static void define_function(JSContext *ctx, JSValueConst object, const Function *function) {
    int length = function->parameters->count - function->is_method, index = function - contract_functions;
    define(ctx, object, function->name,
           JS_NewCFunctionMagic(ctx, call, function->name, length, JS_CFUNC_generic_magic, index));
}

static JSValue lift_handle(JSContext *ctx, const Type *type, uint32_t index) {
    JSValue object = JS_NewObjectClass(ctx, handle_class);
    Handle *handle = allocate(sizeof *handle);
    *handle = (Handle){type, index};
    JS_SetOpaque(object, handle);
    for (const Function *function = contract_functions; function->name; function++) {
        if (function->is_method && function->parameters->members[0].type == type) {
            define_function(ctx, object, function);
        }
    }
    return object;
}

static JSValue lift_slice(JSContext *ctx, const Type *type, Slice slice) {
    JSValue value;
    if (type->kind == STRING) {
        value = JS_NewStringLen(ctx, (const char *)slice.data, slice.length);
    } else if (type->kind == BYTES) {
        value = JS_NewUint8ArrayCopy(ctx, slice.data, slice.length);
    } else {
        const Type *element = type->members[0].type;
        value = JS_NewArray(ctx);
        for (uint32_t i = 0; i < slice.length; i++) {
            JSValue item = abi_lift(ctx, element, slice.data + i * element->size);
            JS_DefinePropertyValueUint32(ctx, value, i, item, JS_PROP_C_W_E);
        }
    }
    if (slice.length > 0) free(slice.data);
    return value;
}

static JSValue lift_member(JSContext *ctx, const Member *member, const uint8_t *from) {
    return member->type ? abi_lift(ctx, member->type, from + member->offset) : JS_UNDEFINED;
}

JSValue abi_lift(JSContext *ctx, const Type *type, const uint8_t *from) {
    JSValue value;
    switch (type->kind) {
    case BOOL:
        return JS_NewBool(ctx, *from);
    case U8:
        return JS_NewUint32(ctx, *from);
    case U16:
        return JS_NewUint32(ctx, *(const uint16_t *)from);
    case U32:
        return JS_NewUint32(ctx, *(const uint32_t *)from);
    case U64:
        return JS_NewBigUint64(ctx, *(const uint64_t *)from);
    case STRING:
    case BYTES:
    case LIST:
        return lift_slice(ctx, type, *(const Slice *)from);
    case TUPLE:
        value = JS_NewArray(ctx);
        for (uint32_t i = 0; i < type->count; i++) {
            JS_DefinePropertyValueUint32(ctx, value, i, lift_member(ctx, &type->members[i], from), JS_PROP_C_W_E);
        }
        return value;
    case RECORD:
        value = JS_NewObject(ctx);
        for (uint32_t i = 0; i < type->count; i++) {
            define(ctx, value, type->members[i].name, lift_member(ctx, &type->members[i], from));
        }
        return value;
    case ENUM:
        return JS_NewString(ctx, type->members[*from].name);
    case OPTION:
        return *from ? lift_member(ctx, &type->members[1], from) : JS_NULL;
    case VARIANT:
        value = JS_NewObject(ctx);
        define(ctx, value, "tag", JS_NewString(ctx, type->members[*from].name));
        if (type->members[*from].type) define(ctx, value, "val", lift_member(ctx, &type->members[*from], from));
        return value;
    case HANDLE:
        return lift_handle(ctx, type, *(const uint32_t *)from);
    }
}

static bool mismatch(JSContext *ctx, const char *name, const char *expected) {
    JS_ThrowTypeError(ctx, "`%s` must be %s", name, expected);
    return false;
}

// Points the slice at `to` to a new, zeroed buffer, and returns that.
static uint8_t *new_slice(uint8_t *to, uint32_t length, uint32_t element_size, Buffer **buffers) {
    Buffer *buffer = allocate(sizeof *buffer + (uint64_t)length * element_size);
    buffer->next = *buffers;
    *buffers = buffer;
    *(Slice *)to = (Slice){buffer->data, length};
    return buffer->data;
}

static bool lower_integer(JSContext *ctx, const Type *type, const char *name, JSValueConst value, uint8_t *to) {
    uint64_t integer;
    if (type->kind == U64 && JS_IsBigInt(value)) {
        JS_ToBigUint64(ctx, &integer, value);
    } else {
        double number = -1, end = type->kind == U64 ? 0x1p64 : (double)(1ull << 8 * type->size);
        if (JS_IsNumber(value)) JS_ToFloat64(ctx, &number, value);
        if (!(number >= 0 && number < end) || (double)(uint64_t)number != number) {
            JS_ThrowTypeError(ctx, "`%s` must be an unsigned %d-bit integer", name, (int)(8 * type->size));
            return false;
        }
        integer = (uint64_t)number;
    }
    memcpy(to, &integer, type->size);
    return true;
}

// Lowers a value that the caller owns and that may be an exception.
static bool lower_owned(JSContext *ctx, const Type *type, const char *name, JSValue value, uint8_t *to,
                        Buffer **buffers) {
    bool ok = !JS_IsException(value) && abi_lower(ctx, type, name, value, to, buffers);
    JS_FreeValue(ctx, value);
    return ok;
}

static bool lower_case(JSContext *ctx, const Type *type, const char *name, JSValueConst tag, uint8_t *to) {
    if (!JS_IsString(tag)) return mismatch(ctx, name, "a string");
    const char *text = JS_ToCString(ctx, tag);
    for (*to = 0; *to < type->count && strcmp(type->members[*to].name, text) != 0;) ++*to;
    bool ok = *to < type->count;
    if (!ok) JS_ThrowTypeError(ctx, "`%s` cannot be \"%s\"", name, text);
    JS_FreeCString(ctx, text);
    return ok;
}

bool abi_lower(JSContext *ctx, const Type *type, const char *name, JSValueConst value, uint8_t *to, Buffer **buffers) {
    const Member *members = type->members;
    size_t size;
    switch (type->kind) {
    case BOOL:
        if (!JS_IsBool(value)) return mismatch(ctx, name, "true or false");
        *to = JS_ToBool(ctx, value);
        return true;
    case U8:
    case U16:
    case U32:
    case U64:
        return lower_integer(ctx, type, name, value, to);
    case STRING: {
        if (!JS_IsString(value)) return mismatch(ctx, name, "a string");
        const char *text = JS_ToCStringLen(ctx, &size, value);
        utf8_replace_surrogates(memcpy(new_slice(to, size, 1, buffers), text, size), size);
        JS_FreeCString(ctx, text);
        return true;
    }
    case BYTES: {
        if (JS_GetTypedArrayType(value) != JS_TYPED_ARRAY_UINT8) return mismatch(ctx, name, "a Uint8Array");
        const uint8_t *bytes = JS_GetUint8Array(ctx, &size, value);
        if (bytes) memcpy(new_slice(to, size, 1, buffers), bytes, size);
        return bytes != NULL;
    }
    case LIST: {
        int64_t length;
        if (!JS_IsArray(value) || JS_GetLength(ctx, value, &length) < 0) return mismatch(ctx, name, "an array");
        const Type *element = members[0].type;
        uint8_t *items = new_slice(to, length, element->size, buffers);
        for (uint32_t i = 0; i < length; i++) {
            JSValue item = JS_GetPropertyUint32(ctx, value, i);
            if (!lower_owned(ctx, element, members[0].name, item, items + i * element->size, buffers)) return false;
        }
        return true;
    }
    case TUPLE:
    case RECORD:
        if (!JS_IsObject(value)) return mismatch(ctx, name, type->kind == TUPLE ? "an array" : "an object");
        for (uint32_t i = 0; i < type->count; i++) {
            JSValue item = type->kind == TUPLE ? JS_GetPropertyUint32(ctx, value, i)
                                               : JS_GetPropertyStr(ctx, value, members[i].name);
            if (!lower_owned(ctx, members[i].type, members[i].name, item, to + members[i].offset, buffers)) {
                return false;
            }
        }
        return true;
    case ENUM:
        return lower_case(ctx, type, name, value, to);
    case OPTION:
        *to = !JS_IsNull(value) && !JS_IsUndefined(value);
        return !*to || abi_lower(ctx, members[1].type, name, value, to + members[1].offset, buffers);
    case VARIANT: {
        if (!JS_IsObject(value)) return mismatch(ctx, name, "an object");
        JSValue tag = JS_GetPropertyStr(ctx, value, "tag");
        bool ok = !JS_IsException(tag) && lower_case(ctx, type, "tag", tag, to);
        JS_FreeValue(ctx, tag);
        if (!ok || !members[*to].type) return ok;
        JSValue payload = JS_GetPropertyStr(ctx, value, "val");
        return lower_owned(ctx, members[*to].type, "val", payload, to + members[*to].offset, buffers);
    }
    case HANDLE: {
        const Handle *handle = JS_GetOpaque(value, handle_class);
        if (!handle || handle->type != type) return mismatch(ctx, name, "the resource that the host returned");
        *(uint32_t *)to = handle->index;
        return true;
    }
    }
}

// Throws an Error that has the host's error as its `payload`.
static JSValue throw_payload(JSContext *ctx, JSValue payload) {
    JSValue text = JS_IsString(payload) ? JS_DupValue(ctx, payload)
                                        : JS_JSONStringify(ctx, payload, JS_UNDEFINED, JS_UNDEFINED);
    JSValue error = JS_NewError(ctx);
    JS_DefinePropertyValueStr(ctx, error, "message", text, JS_PROP_WRITABLE | JS_PROP_CONFIGURABLE);
    define(ctx, error, "payload", payload);
    return JS_Throw(ctx, error);
}

// Calls `contract_functions[index]`. QuickJS pads `argv` to the declared length.
static JSValue call(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv, int index) {
    const Function *function = &contract_functions[index];
    uint8_t *parameters = allocate(function->parameters->size);
    uint8_t *result = allocate(function->result ? function->result->size : 0);
    Buffer *buffers = NULL;
    bool ok = true;
    for (uint32_t i = 0; ok && i < function->parameters->count; i++) {
        const Member *parameter = &function->parameters->members[i];
        JSValueConst argument = function->is_method && i == 0 ? this : argv[i - function->is_method];
        ok = abi_lower(ctx, parameter->type, parameter->name, argument, parameters + parameter->offset, &buffers);
    }

    JSValue value = JS_EXCEPTION;
    if (ok) {
        function->call(parameters, result);
        if (function->throws) {
            value = lift_member(ctx, &function->result->members[*result], result);
            if (*result) value = throw_payload(ctx, value);
        } else {
            value = function->result ? abi_lift(ctx, function->result, result) : JS_UNDEFINED;
        }
    }

    for (Buffer *next; buffers; buffers = next) {
        next = buffers->next;
        free(buffers);
    }
    free(parameters);
    free(result);
    return value;
}

JSValue abi_interface(JSContext *ctx, const char *name) {
    // One object for each interface, whatever version names it.
    static JSValue cache = JS_UNDEFINED;
    if (JS_IsUndefined(cache)) cache = JS_NewObjectProto(ctx, JS_NULL);

    size_t length = strcspn(name, "@");
    JSAtom key = JS_NewAtomLen(ctx, name, length);
    JSValue object = JS_GetProperty(ctx, cache, key);
    if (JS_IsUndefined(object)) {
        for (const Function *function = contract_functions; function->name; function++) {
            bool matches = strncmp(function->interface, name, length) == 0 && !function->interface[length];
            if (!matches || function->is_method) continue;
            if (JS_IsUndefined(object)) object = JS_NewObject(ctx);
            define_function(ctx, object, function);
        }
        JS_SetProperty(ctx, cache, key, JS_DupValue(ctx, object));
    }
    JS_FreeAtom(ctx, key);
    return object;
}
