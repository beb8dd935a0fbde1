package picored

// This file connects the host's http.start and http.wait to Go's scheduler.
//
// A call of the host blocks the only thread. So a single goroutine calls http.wait, only when no other can run, and only
// until the next timer is due. It learns both from the idle descriptor of adapter.wat.

import (
	"encoding/binary"
	"os"
	"sync"
	"time"
	"unsafe"
)

// idleDescriptor is defined in adapter.wat.
const idleDescriptor = 3

var idle = sync.OnceValue(func() *os.File { return os.NewFile(idleDescriptor, "idle") })

// An exchange is a started request. Its response or error is set when done is closed.
type exchange struct {
	op       string
	done     chan struct{}
	response *Response
	err      error
}

// pending has the unfinished requests by their numbers. poll runs while it is not empty. arenaLock guards it.
var pending = map[uint32]*exchange{}

func start(request Request) *exchange {
	started := &exchange{op: request.op(), done: make(chan struct{})}
	defer begin().end()
	headers, count := lower(request.Headers, 2*stringSize, (*cursor).putPair)
	body, length := unsafe.SliceData(request.Body), uint32(len(request.Body))
	pending[httpStart(valid(request.method()), valid(request.URL), headers, count, body, length)] = started
	if len(pending) == 1 {
		go poll()
	}
	return started
}

func poll() {
	for more := true; more; {
		more = wait(untilIdle())
	}
}

// untilIdle blocks until all other goroutines are blocked, and returns the time until the next timer.
func untilIdle() time.Duration {
	var nanoseconds [8]byte
	if _, err := idle().Read(nanoseconds[:]); err != nil {
		panic("picored: the component was not built with the SDK's adapter.wat: " + err.Error())
	}
	return time.Duration(binary.LittleEndian.Uint64(nanoseconds[:]))
}

// wait finishes the first request that ends within timeout, and reports whether any are still pending.
func wait(timeout time.Duration) (more bool) {
	c := begin()
	defer c.end()
	httpWait(milliseconds(timeout), c.address())
	if !c.bool() {
		return true
	}
	id := c.word()
	ended := pending[id]
	delete(pending, id)
	if c.failed() {
		ended.err = readError(c, ended.op)
	} else {
		ended.response = &Response{int(c.uint16()), c.pairs(), c.bytes()}
	}
	close(ended.done)
	return len(pending) > 0
}
