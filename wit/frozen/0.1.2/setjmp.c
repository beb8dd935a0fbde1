// The source of setjmp.wasm, as handler.c of the C template with SETJMP = yes. It jumps out of `depth` nested calls.

#include <setjmp.h>

#include "picored.h"

const struct picored_description picored_description = {"setjmp", "0.1.0", "Jumps out of nested calls"};

static jmp_buf outermost;
static volatile int entered, returned;

__attribute__((noinline)) static void descend(uint32_t depth) {
    if (++entered == (int)depth) longjmp(outermost, entered);
    if (depth > 0) descend(depth);
    returned++;
}

bool picored_handle(const struct picored_event *event, struct picored_outcome *outcome) {
    (void)event;
    uint32_t depth;
    if (!picored_number("depth", 0, 0, 1000, &depth)) return false;
    if (setjmp(outermost) == 0) descend(depth);
    outcome->text = picored_format("entered %d, returned %d", entered, returned);
    return true;
}
