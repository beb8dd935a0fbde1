// The module loader. See modules.h.

#include "modules.h"

#include <string.h>

#include "abi.h"
#include "system.h"

static JSValue native_exports;
// Parallel to `precompiled_modules`.
static JSModuleDef **loaded;

// Declares the properties of `object` as exports of a module, or sets their values.
static void export_properties(JSContext *ctx, JSModuleDef *module, JSValueConst object, bool is_declared) {
    JSPropertyEnum *properties;
    uint32_t count;
    JS_GetOwnPropertyNames(ctx, &properties, &count, object, JS_GPN_STRING_MASK);
    for (uint32_t i = 0; i < count; i++) {
        const char *name = JS_AtomToCString(ctx, properties[i].atom);
        if (is_declared) {
            JS_SetModuleExport(ctx, module, name, JS_GetProperty(ctx, object, properties[i].atom));
        } else {
            JS_AddModuleExport(ctx, module, name);
        }
        JS_FreeCString(ctx, name);
    }
    JS_FreePropertyEnum(ctx, properties, count);
}

static int evaluate_object_module(JSContext *ctx, JSModuleDef *module) {
    JSValue object = JS_GetModulePrivateValue(ctx, module);
    export_properties(ctx, module, object, true);
    return JS_SetModuleExport(ctx, module, "default", object);
}

// A module that exports an object as its default, and each of its properties by name.
static JSModuleDef *object_module(JSContext *ctx, const char *name, JSValue object) {
    JSModuleDef *module = JS_NewCModule(ctx, name, evaluate_object_module);
    export_properties(ctx, module, object, false);
    JS_AddModuleExport(ctx, module, "default");
    JS_SetModulePrivateValue(ctx, module, object);
    return module;
}

static JSModuleDef *load(JSContext *ctx, const char *name, void *opaque) {
    for (size_t i = 0; precompiled_modules[i].name; i++) {
        const Precompiled *module = &precompiled_modules[i];
        if (strcmp(module->name, name) != 0) continue;
        if (!loaded[i]) {
            JSValue value = JS_ReadObject(ctx, module->bytecode, module->size, JS_READ_OBJ_BYTECODE);
            if (!JS_IsException(value)) loaded[i] = JS_VALUE_GET_PTR(value);
        }
        return loaded[i];
    }
    JSValue object =
        strcmp(name, ENGINE_PREFIX "native") == 0 ? JS_DupValue(ctx, native_exports) : abi_interface(ctx, name);
    if (!JS_IsUndefined(object)) return object_module(ctx, name, object);
    JS_ThrowReferenceError(ctx, "cannot import '%s'", name);
    return NULL;
}

void modules_init(JSContext *ctx, JSValue native) {
    size_t count = 0;
    while (precompiled_modules[count].name) count++;
    loaded = allocate(count * sizeof *loaded);
    native_exports = native;
    JS_SetModuleLoaderFunc(JS_GetRuntime(ctx), NULL, load, NULL);
}

JSValue modules_require(JSContext *ctx, const char *name) {
    JSModuleDef *module = load(ctx, name, NULL);
    if (!module) return JS_EXCEPTION;
    JSValue value = JS_MKPTR(JS_TAG_MODULE, module);
    if (JS_ResolveModule(ctx, value) < 0) return JS_EXCEPTION;
    // The engine's modules have no top-level `await`, so the promise is settled.
    JSValue promise = JS_EvalFunction(ctx, JS_DupValue(ctx, value));
    if (JS_IsException(promise)) return promise;
    JSValue exports = JS_PromiseState(ctx, promise) == JS_PROMISE_REJECTED
                          ? JS_Throw(ctx, JS_PromiseResult(ctx, promise))
                          : JS_GetModuleNamespace(ctx, module);
    JS_FreeValue(ctx, promise);
    return exports;
}
