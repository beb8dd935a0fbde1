// The component's exports, and the module `picored:engine/native`, which js/native.d.ts documents.
//
// An instance serves one call of `describe` or `handle`, so nothing is torn down. Both are written in js/main.js.

#include <stdlib.h>
#include <string.h>

#include "abi.h"
#include "codec.h"
#include "digest.h"
#include "modules.h"
#include "source_map.h"
#include "system.h"
#include "utf8.h"

#define GUEST "picored:handler/guest@0.1.4#"

// How much of the stack in linear memory a script may use before it gets a RangeError. Each call also takes some of
// the host's 512 KiB of native stack, which QuickJS cannot see. This value makes ordinary recursion end here first.
#define SCRIPT_STACK_BYTES (192 << 10)

static char *script_name, *script_source;
static size_t script_length;
static JSModuleDef *script;
static uint32_t error_kind;
static JSValue rejection_callback = JS_UNDEFINED;

// Appends the NUL that QuickJS needs to a string from the host.
static char *terminated(char *text, size_t length) {
    char *copy = allocate((uint64_t)length + 1);
    memcpy(copy, text, length);
    if (length > 0) free(text);
    return copy;
}

EXPORT("picored:script/engine@0.1.0#load") void load(char *name, size_t name_length, char *source, size_t length) {
    script_name = terminated(name, name_length);
    script_source = terminated(source, length);
    script_length = length;
}

EXPORT("picored:script/engine@0.1.0#last-error") uint32_t last_error(void) { return error_kind; }

#define NATIVE(name) static JSValue name(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv)

NATIVE(get_script_source) { return JS_NewStringLen(ctx, script_source, script_length); }

NATIVE(set_error_kind) { return JS_ToUint32(ctx, &error_kind, argv[0]) < 0 ? JS_EXCEPTION : JS_UNDEFINED; }

NATIVE(evaluate_script) {
    int flags = JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY;
    JSValue module = JS_Eval(ctx, script_source, script_length, script_name, flags);
    if (JS_IsException(module)) return module;
    script = JS_VALUE_GET_PTR(module);
    return JS_EvalFunction(ctx, module);
}

NATIVE(script_exports) { return script ? JS_GetModuleNamespace(ctx, script) : JS_UNDEFINED; }

static JSValue with_text(JSContext *ctx, JSValueConst value, JSValue (*function)(JSContext *, const char *)) {
    const char *text = JS_ToCString(ctx, value);
    if (!text) return JS_EXCEPTION;
    JSValue result = function(ctx, text);
    JS_FreeCString(ctx, text);
    return result;
}

NATIVE(require) { return with_text(ctx, argv[0], modules_require); }

NATIVE(host_interface) { return with_text(ctx, argv[0], abi_interface); }

NATIVE(run_jobs) {
    JSContext *job_context;
    int status;
    while ((status = JS_ExecutePendingJob(JS_GetRuntime(ctx), &job_context)) > 0) continue;
    return status < 0 ? JS_EXCEPTION : JS_UNDEFINED;
}

static void track_rejection(JSContext *ctx, JSValueConst promise, JSValueConst reason, bool is_handled, void *opaque) {
    JSValueConst arguments[] = {promise, reason, JS_NewBool(ctx, is_handled)};
    JSValue result = JS_Call(ctx, rejection_callback, JS_UNDEFINED, 3, arguments);
    // The callback can fail only for lack of stack.
    JS_FreeValue(ctx, JS_IsException(result) ? JS_GetException(ctx) : result);
}

NATIVE(on_rejection) {
    rejection_callback = JS_DupValue(ctx, argv[0]);
    JS_SetHostPromiseRejectionTracker(JS_GetRuntime(ctx), track_rejection, NULL);
    return JS_UNDEFINED;
}

NATIVE(encode_utf8) {
    size_t length;
    const char *text = JS_ToCStringLen(ctx, &length, argv[0]);
    if (!text) return JS_EXCEPTION;
    JSValue bytes = JS_NewUint8ArrayCopy(ctx, (const uint8_t *)text, length);
    JS_FreeCString(ctx, text);
    if (!JS_IsException(bytes)) utf8_replace_surrogates(JS_GetUint8Array(ctx, &length, bytes), length);
    return bytes;
}

NATIVE(decode_utf8) {
    size_t length;
    const uint8_t *bytes = JS_GetUint8Array(ctx, &length, argv[0]);
    if (!bytes) return JS_EXCEPTION;
    bool is_valid;
    size_t repaired_length = utf8_repair(bytes, length, NULL, &is_valid);
    if (is_valid) return JS_NewStringLen(ctx, (const char *)bytes, length);
    if (JS_ToBool(ctx, argv[1])) return JS_ThrowTypeError(ctx, "the data is not valid UTF-8");
    uint8_t *repaired = allocate(repaired_length);
    utf8_repair(bytes, length, repaired, &is_valid);
    JSValue text = JS_NewStringLen(ctx, (const char *)repaired, repaired_length);
    free(repaired);
    return text;
}

NATIVE(compute_digest) {
    uint32_t size;
    size_t length, key_length = 0;
    // This conversion can run the script's code, so it comes before any pointer into a buffer is taken.
    if (JS_ToUint32(ctx, &size, argv[0]) < 0) return JS_EXCEPTION;
    const uint8_t *data = JS_GetUint8Array(ctx, &length, argv[1]), *key = NULL;
    if (!data) return JS_EXCEPTION;
    if (!JS_IsUndefined(argv[2]) && !(key = JS_GetUint8Array(ctx, &key_length, argv[2]))) return JS_EXCEPTION;
    uint8_t result[MAX_DIGEST_BYTES];
    if (!digest(size, data, length, key, key_length, result)) return JS_ThrowRangeError(ctx, "no hash has that size");
    return JS_NewUint8ArrayCopy(ctx, result, size);
}

NATIVE(find_origin) {
    uint32_t line, column;
    if (JS_ToUint32(ctx, &line, argv[1]) < 0 || JS_ToUint32(ctx, &column, argv[2]) < 0) return JS_EXCEPTION;
    const char *mappings = JS_ToCString(ctx, argv[0]);
    if (!mappings) return JS_EXCEPTION;
    Origin origin;
    bool found = source_map_find(mappings, line, column, &origin);
    JS_FreeCString(ctx, mappings);
    if (!found) return JS_UNDEFINED;
    return JS_NewArrayFrom(ctx, 2, (JSValue[]){JS_NewUint32(ctx, origin.source), JS_NewUint32(ctx, origin.line)});
}

static const JSCFunctionListEntry NATIVE_FUNCTIONS[] = {
    JS_CFUNC_DEF("scriptSource", 0, get_script_source),
    JS_CFUNC_DEF("evaluateScript", 0, evaluate_script),
    JS_CFUNC_DEF("scriptExports", 0, script_exports),
    JS_CFUNC_DEF("setErrorKind", 1, set_error_kind),
    JS_CFUNC_DEF("require", 1, require),
    JS_CFUNC_DEF("hostInterface", 1, host_interface),
    JS_CFUNC_DEF("runJobs", 0, run_jobs),
    JS_CFUNC_DEF("onRejection", 1, on_rejection),
    JS_CFUNC_DEF("encodeUtf8", 1, encode_utf8),
    JS_CFUNC_DEF("decodeUtf8", 2, decode_utf8),
    JS_CFUNC_DEF("digest", 3, compute_digest),
    JS_CFUNC_DEF("openCodec", 2, codec_open),
    JS_CFUNC_DEF("stepCodec", 3, codec_step),
    JS_CFUNC_DEF("findOrigin", 3, find_origin),
};

static JSContext *start(void) {
    if (!script_name) die("this is picored's script engine, which needs a script: name a JavaScript file instead");
    JSRuntime *runtime = JS_NewRuntime3(&runtime_options);
    JS_SetMaxStackSize(runtime, SCRIPT_STACK_BYTES);
    abi_init(runtime);
    JSContext *ctx = JS_NewContext(runtime);
    JSValue native = JS_NewObject(ctx);
    JS_SetPropertyFunctionList(ctx, native, NATIVE_FUNCTIONS, sizeof NATIVE_FUNCTIONS / sizeof *NATIVE_FUNCTIONS);
    JS_SetPropertyStr(ctx, native, "scriptName", JS_NewString(ctx, script_name));
    modules_init(ctx, native);
    return ctx;
}

// Calls a function of js/main.js and lowers its result. If it throws, the exception is the run's last message.
static uint8_t *call_main(JSContext *ctx, const char *name, JSValue argument, const Type *result_type) {
    JSValue value = modules_require(ctx, ENGINE_PREFIX "main.js");
    if (!JS_IsException(value)) value = JS_Call(ctx, JS_GetPropertyStr(ctx, value, name), JS_UNDEFINED, 1, &argument);
    uint8_t *result = allocate(result_type->size);
    Buffer *buffers = NULL;
    if (!JS_IsException(value) && abi_lower(ctx, result_type, name, value, result, &buffers)) return result;
    const char *message = JS_ToCString(ctx, JS_GetException(ctx));
    die(message ? message : "the script failed");
}

EXPORT(GUEST "describe") uint8_t *describe(void) {
    return call_main(start(), "describe", JS_UNDEFINED, contract_description);
}

// An event has too many fields to be passed as parameters.
EXPORT(GUEST "handle") uint8_t *handle(const uint8_t *event) {
    JSContext *ctx = start();
    return call_main(ctx, "handle", abi_lift(ctx, contract_event, event), contract_handle_result);
}
