package picored

import (
	"errors"
	"math"
	"time"
)

// The cases of the contract's variant "failure".
const (
	tagRetry = iota
	tagRetryAfter
	tagPermanent
)

// A verdict says whether and when the host retries a failed run.
type verdict struct {
	tag   uint32
	delay time.Duration
}

// verdictOf returns the verdict of the outermost error that has one.
func verdictOf(err error) verdict {
	var judged interface{ verdict() verdict }
	if errors.As(err, &judged) {
		return judged.verdict()
	}
	return verdict{tag: tagRetry}
}

type marked struct {
	error
	as verdict
}

func (m *marked) Unwrap() error    { return m.error }
func (m *marked) verdict() verdict { return m.as }

func mark(err error, as verdict) error {
	if err == nil {
		return nil
	}
	return &marked{err, as}
}

// Permanent marks err as one that would recur, so that the host waits for the next event. It returns nil for nil.
func Permanent(err error) error {
	return mark(err, verdict{tag: tagPermanent})
}

// RetryAfter makes the host retry no sooner than after delay. It returns nil for nil.
func RetryAfter(delay time.Duration, err error) error {
	return mark(err, verdict{tagRetryAfter, delay})
}

// Retry makes the host retry after its usual backoff, even if err wraps a permanent error. It returns nil for nil.
func Retry(err error) error {
	return mark(err, verdict{tag: tagRetry})
}

// Error is the host's error for a request, a file or an action. The kinds "denied", "invalid" and "shape" are permanent.
type Error struct {
	Op     string // Such as "GET https://example.org/".
	Kind   string // The contract lists the kinds. Expect unknown ones.
	Reason string
}

func (e *Error) Error() string {
	if e.Op == "" {
		return e.Kind + ": " + e.Reason
	}
	return e.Op + ": " + e.Kind + ": " + e.Reason
}

// Timeout reports whether the call took too long, as the errors of package net do.
func (e *Error) Timeout() bool {
	return e.Kind == "timeout"
}

func (e *Error) verdict() verdict {
	switch e.Kind {
	case "denied", "invalid", "shape":
		return verdict{tag: tagPermanent}
	}
	return verdict{tag: tagRetry}
}

func readError(c *cursor, op string) error {
	return &Error{Op: op, Kind: c.string(), Reason: c.string()}
}

// milliseconds rounds d up, and limits it to the range of the contract's u32.
func milliseconds(d time.Duration) uint32 {
	d = min(max(d, 0), math.MaxUint32*time.Millisecond)
	return uint32((d + time.Millisecond - 1) / time.Millisecond)
}
