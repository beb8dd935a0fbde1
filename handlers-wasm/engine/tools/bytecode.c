// Compiles the engine's JavaScript modules to QuickJS bytecode, and prints the table that src/modules.h declares.
// It runs on the build machine.
//
//   bytecode NAME FILE [NAME FILE]...

#include <stdio.h>
#include <stdlib.h>

#include "quickjs.h"

#define MAX_SOURCE_BYTES (1 << 20)

static _Noreturn void fail(const char *file, const char *reason, const char *detail) {
    fprintf(stderr, "bytecode: %s: %s\n%s", file, reason, detail);
    exit(1);
}

// Imports are resolved when the engine loads a module. Here an empty module stands in for each.
static JSModuleDef *empty_module(JSContext *ctx, const char *name, void *opaque) {
    return JS_NewCModule(ctx, name, NULL);
}

static void print_module(JSRuntime *runtime, const char *name, const char *path) {
    static char source[MAX_SOURCE_BYTES + 1];
    FILE *file = fopen(path, "rb");
    size_t length = file ? fread(source, 1, MAX_SOURCE_BYTES, file) : 0;
    if (!file || !feof(file)) fail(path, "cannot read it", "");
    fclose(file);
    source[length] = '\0';

    JSContext *ctx = JS_NewContext(runtime);
    JSValue module = JS_Eval(ctx, source, length, name, JS_EVAL_TYPE_MODULE | JS_EVAL_FLAG_COMPILE_ONLY);
    if (JS_IsException(module)) {
        JSValue error = JS_GetException(ctx);
        fail(path, JS_ToCString(ctx, error), JS_ToCString(ctx, JS_GetPropertyStr(ctx, error, "stack")));
    }
    // Without debug information, stack traces show positions only in the script.
    size_t size;
    int flags = JS_WRITE_OBJ_BYTECODE | JS_WRITE_OBJ_STRIP_SOURCE | JS_WRITE_OBJ_STRIP_DEBUG;
    const uint8_t *bytecode = JS_WriteObject(ctx, &size, module, flags);
    if (!bytecode) fail(path, "cannot serialise it", "");

    printf("    {\"%s\", (const uint8_t[]){", name);
    for (size_t i = 0; i < size; i++) printf("%s%u,", i % 32 ? "" : "\n", bytecode[i]);
    printf("}, %zu},\n", size);
}

int main(int argc, char **argv) {
    JSRuntime *runtime = JS_NewRuntime();
    JS_SetModuleLoaderFunc(runtime, NULL, empty_module, NULL);
    puts("#include \"modules.h\"\nconst Precompiled precompiled_modules[] = {");
    for (int i = 1; i + 1 < argc; i += 2) print_module(runtime, argv[i], argv[i + 1]);
    puts("    {0},\n};");
    return 0;
}
