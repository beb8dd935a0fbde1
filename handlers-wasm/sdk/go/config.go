package picored

import (
	"fmt"
	"strconv"
	"strings"
)

// Config returns a value of the handler's config, or "" if it is not set.
func Config(key string) string {
	c := begin()
	defer c.end()
	configGet(valid(key), c.address())
	checkConfig(c)
	return c.optionalString()
}

// RequiredConfig returns a value of the handler's config, or a permanent error if it is missing or empty.
func RequiredConfig(key string) (string, error) {
	if value := Config(key); value != "" {
		return value, nil
	}
	return "", Permanent(fmt.Errorf("config key `%s` is missing: set it in the handler's config", key))
}

// IntConfig returns a number of the handler's config, or fallback if it is not set. A value that is not a number from
// least to most is a permanent error.
func IntConfig(key string, fallback, least, most int) (int, error) {
	text := Config(key)
	if text == "" {
		return fallback, nil
	}
	number, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil || number < least || number > most {
		return 0, invalidConfig(key, "`%s` is not a number from %d to %d", text, least, most)
	}
	return number, nil
}

// AllConfig returns the handler's whole config.
func AllConfig() Pairs {
	c := begin()
	defer c.end()
	configGetAll(c.address())
	checkConfig(c)
	return c.pairs()
}

// checkConfig panics on an error of wasi:config. picored has the config in memory, and never returns one.
func checkConfig(c *cursor) {
	if c.failed() {
		c.tag()
		panic("picored: cannot read the config: " + c.string())
	}
}

func invalidConfig(key, format string, arguments ...any) error {
	return Permanent(fmt.Errorf("config key `%s`: %s", key, fmt.Sprintf(format, arguments...)))
}
