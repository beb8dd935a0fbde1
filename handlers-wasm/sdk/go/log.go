package picored

import (
	"fmt"
	"strings"
)

// A Level writes to the host's log with one severity. It is an [io.Writer], so it also works with the packages log and
// log/slog:
//
//	picored.LogWarn.Printf("%d records are disabled", count)
//	log.SetOutput(picored.LogInfo)
type Level uint32

// The levels of wasi:logging.
const (
	LogTrace Level = iota
	LogDebug
	LogInfo
	LogWarn
	LogError
	LogCritical
)

// Printf logs one message.
func (l Level) Printf(format string, arguments ...any) {
	fmt.Fprintf(l, format, arguments...)
}

// Write logs message without its final newline. It never fails.
func (l Level) Write(message []byte) (int, error) {
	loggingLog(uint32(min(l, LogCritical)), "", valid(strings.TrimSuffix(string(message), "\n")))
	return len(message), nil
}
