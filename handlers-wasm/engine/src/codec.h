// Compression and decompression with zlib. js/native.d.ts documents both functions.
#pragma once

#include "quickjs.h"

JSValue codec_open(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv);
JSValue codec_step(JSContext *ctx, JSValueConst this, int argc, JSValueConst *argv);
