// Package picored is the Go SDK for picored handlers. It covers the contract in wit/handler.wit, and needs no other
// module.
//
// A handler calls [Register] in an init function, because main never runs. Each run has a new instance of the program.
// All functions are safe for concurrent use. Invalid UTF-8 in a string for the host is replaced with U+FFFD.
package picored

import (
	"context"
	"fmt"
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"strings"
	"time"
)

// Description is a handler's metadata.
type Description struct {
	Name       string // Identical in all versions.
	Version    string // A semantic version, such as 1.2.0.
	Summary    string // One line.
	Wants      []Want
	Attributes Pairs
}

// Want is a permission that a handler requests. The contract lists the kinds, and the format of their values.
type Want struct {
	Kind, Value, Reason string
}

// Event is a change in the cluster, or a request to check the state again.
type Event struct {
	ID         string
	Kind       string // Such as "app-down" or "reconcile". Do nothing for an unknown kind.
	App        string // Empty if the event concerns no application.
	Member     string // Empty if the event concerns no member.
	Time       time.Time
	Attempt    int // 1 on the first try.
	Payload    []byte
	Attributes Pairs
}

// Outcome is the result of a successful run.
type Outcome struct {
	Changed    bool   // Whether the run changed anything outside the handler.
	Text       string // One line for the event log.
	Attributes Pairs
}

// A Handler handles one event. After an error the host retries with a backoff, unless the error wraps a [Permanent] or
// [RetryAfter] error, or an [Error] or [StatusError] that would recur. A panic is retried too.
type Handler func(context.Context, Event) (Outcome, error)

// heapLimit makes the collector work harder before a run reaches its 64 MiB, which also hold the program's data and the
// arena, and gaps in the heap.
const heapLimit = 44 << 20

var (
	description Description
	handler     Handler
)

// Register sets the component's description and handler. Call it in an init function.
func Register(d Description, h Handler) {
	description, handler = d, h
}

func init() {
	if runtime.GOOS == "wasip1" {
		debug.SetMemoryLimit(heapLimit)
	}
}

// describe implements the export of that name.
func describe() uint32 {
	if handler == nil {
		fmt.Fprintln(os.Stderr, "no handler is registered: call picored.Register in func init, because main never runs")
		os.Exit(1)
	}
	result := finish()
	result.putString(description.Name)
	result.putString(description.Version)
	result.putString(description.Summary)
	putList(result, description.Wants, 3*stringSize, func(c *cursor, want Want) {
		c.putString(want.Kind)
		c.putString(want.Value)
		c.putString(want.Reason)
	})
	result.putPairs(description.Attributes)
	return addressOf(0)
}

// handle implements the export of that name. The argument is the address of the event.
func handle(address uint32) uint32 {
	outcome, err := call(readEvent(address))
	if err != nil {
		// These run the author's code, which may call the host.
		reason, verdict := err.Error(), verdictOf(err)
		result := finish()
		result.putBool(true)
		result.putWord(verdict.tag)
		if verdict.tag == tagRetryAfter {
			result.putWord(milliseconds(verdict.delay))
		}
		result.putString(reason)
		return addressOf(0)
	}
	result := finish()
	result.putBool(false)
	result.putBool(outcome.Changed)
	result.putString(outcome.Text)
	result.putPairs(outcome.Attributes)
	return addressOf(0)
}

func readEvent(address uint32) Event {
	defer begin().end()
	c := cursorAt(address)
	event := Event{ID: c.string(), Kind: c.string(), App: c.optionalString(), Member: c.optionalString()}
	event.Time, _ = time.Parse(time.RFC3339, c.string()) // The contract guarantees the format.
	event.Attempt, event.Payload, event.Attributes = int(c.word()), c.bytes(), c.pairs()
	return event
}

// call runs the handler, and converts its panic to an error.
func call(event Event) (outcome Outcome, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			debug.PrintStack()
			err = fmt.Errorf("panic: %v (%s)", cause, panicSite())
		}
	}()
	return handler(context.Background(), event)
}

// panicSite returns the innermost line of package main on the stack, or else the innermost outside the runtime. The
// deferred function that has recovered must call it directly.
func panicSite() string {
	var callers [64]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers[:])])
	site := ""
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasPrefix(frame.Function, "main.") {
			return fmt.Sprintf("%s:%d", path.Base(frame.File), frame.Line)
		}
		if site == "" && !strings.HasPrefix(frame.Function, "runtime.") {
			site = fmt.Sprintf("%s:%d", frame.File, frame.Line)
		}
	}
	return site
}

// Pair is an attribute, a header or a config entry.
type Pair struct {
	Key, Value string
}

// Pairs is an ordered list in which a key may occur more than once.
type Pairs []Pair

// Get returns the first value of key, or "" if there is none.
func (p Pairs) Get(key string) string {
	for _, pair := range p {
		if pair.Key == key {
			return pair.Value
		}
	}
	return ""
}

// Values returns all values of key.
func (p Pairs) Values(key string) []string {
	var values []string
	for _, pair := range p {
		if pair.Key == key {
			values = append(values, pair.Value)
		}
	}
	return values
}

// Add appends a pair.
func (p *Pairs) Add(key, value string) {
	*p = append(*p, Pair{key, value})
}
