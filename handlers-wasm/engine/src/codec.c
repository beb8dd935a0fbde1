// zlib's streams as JavaScript objects. See codec.h.

#include "codec.h"

#include <stdlib.h>

#include "system.h"
#include "zlib.h"

#define CHUNK_BYTES (16 << 10)
// zlib's default, which takes 256 KiB.
#define MEMORY_LEVEL 8

typedef struct {
    z_stream stream;
    bool compresses;
} Codec;

static JSClassID codec_class;

static void *codec_allocate(void *opaque, unsigned count, unsigned size) { return allocate((uint64_t)count * size); }
static void codec_free(void *opaque, void *memory) { free(memory); }

// zlib allows this more than once, and refuses any later step.
static void release(Codec *codec) { (codec->compresses ? deflateEnd : inflateEnd)(&codec->stream); }

static void finalize(JSRuntime *runtime, JSValueConst object) {
    Codec *codec = JS_GetOpaque(object, codec_class);
    release(codec);
    free(codec);
}

JSValue codec_open(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv) {
    int32_t window_bits;
    if (JS_ToInt32(ctx, &window_bits, argv[1]) < 0) return JS_EXCEPTION;
    if (!codec_class) {
        JSRuntime *runtime = JS_GetRuntime(ctx);
        JS_NewClass(runtime, JS_NewClassID(runtime, &codec_class), &(JSClassDef){"Codec", .finalizer = finalize});
    }
    JSValue object = JS_NewObjectClass(ctx, codec_class);
    if (JS_IsException(object)) return object;
    Codec *codec = allocate(sizeof *codec);
    *codec = (Codec){{.zalloc = codec_allocate, .zfree = codec_free}, JS_ToBool(ctx, argv[0])};
    JS_SetOpaque(object, codec);
    z_stream *stream = &codec->stream;
    int status = codec->compresses ? deflateInit2(stream, Z_DEFAULT_COMPRESSION, Z_DEFLATED, window_bits, MEMORY_LEVEL,
                                                  Z_DEFAULT_STRATEGY)
                                   : inflateInit2(stream, window_bits);
    if (status == Z_OK) return object;
    JS_FreeValue(ctx, object);
    return JS_ThrowRangeError(ctx, "zlib has no such format");
}

JSValue codec_step(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv) {
    static uint8_t output[CHUNK_BYTES];
    size_t length;
    Codec *codec = JS_GetOpaque2(ctx, argv[0], codec_class);
    uint8_t *input = codec ? JS_GetUint8Array(ctx, &length, argv[1]) : NULL;
    if (!input) return JS_EXCEPTION;
    z_stream *stream = &codec->stream;
    stream->next_in = input;
    stream->avail_in = length;
    stream->next_out = output;
    stream->avail_out = sizeof output;
    int status = codec->compresses ? deflate(stream, JS_ToBool(ctx, argv[2]) ? Z_FINISH : Z_NO_FLUSH)
                                   : inflate(stream, Z_NO_FLUSH);
    // Z_BUF_ERROR only means that zlib needs more input.
    if (status != Z_OK && status != Z_BUF_ERROR && status != Z_STREAM_END) {
        return JS_ThrowTypeError(ctx, "the compressed data is invalid: %s", stream->msg ? stream->msg : zError(status));
    }
    JSValue chunk = JS_NewUint8ArrayCopy(ctx, output, sizeof output - stream->avail_out);
    if (JS_IsException(chunk)) return chunk;
    JSValue result[] = {JS_NewUint32(ctx, length - stream->avail_in), chunk, JS_NewBool(ctx, status == Z_STREAM_END)};
    if (status == Z_STREAM_END) release(codec);
    return JS_NewArrayFrom(ctx, 3, result);
}
