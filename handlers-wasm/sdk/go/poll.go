package picored

// This file connects the host's http.start, http.wait and http.cancel to Go's scheduler.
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
	id       uint32
	op       string
	done     chan struct{}
	response *Response
	err      error
}

// arenaLock guards these.
var (
	pending   = map[uint32]*exchange{} // The unfinished requests by their numbers.
	isPolling bool                     // Whether poll runs. It ends when it finds nothing pending.
)

func start(request Request) *exchange {
	started := &exchange{op: request.op(), done: make(chan struct{})}
	defer begin().end()
	headers, count := lower(request.Headers, 2*stringSize, (*cursor).putPair)
	body, length := unsafe.SliceData(request.Body), uint32(len(request.Body))
	started.id = httpStart(valid(request.method()), valid(request.URL), headers, count, body, length)
	pending[started.id] = started
	if !isPolling {
		isPolling = true
		go poll()
	}
	return started
}

// cancel frees the request's place in the host. It does nothing if the request has ended.
func (e *exchange) cancel() {
	defer begin().end()
	delete(pending, e.id)
	httpCancel(e.id)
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
	if len(pending) > 0 {
		httpWait(milliseconds(timeout), c.address())
		if c.bool() {
			complete(c)
		}
	}
	isPolling = len(pending) > 0
	return isPolling
}

// complete reads a completion, and passes it to its request.
func complete(c *cursor) {
	id := c.word()
	ended := pending[id]
	delete(pending, id)
	if c.failed() {
		ended.err = readError(c, ended.op)
	} else {
		ended.response = &Response{int(c.uint16()), c.pairs(), c.bytes()}
	}
	close(ended.done)
}
