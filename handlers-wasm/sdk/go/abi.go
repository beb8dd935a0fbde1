package picored

// This file implements the part of the component model's canonical ABI that the contract needs.
//
// The host writes its results to memory that it gets from cabi_realloc, and no call may leave the component meanwhile.
// Go's allocator cannot promise that, because a collection reads the clock. So results land in a static arena, and are
// copied to the heap before the next call reuses it.

import (
	"encoding/binary"
	"strings"
	"sync"
	"unsafe"
)

const (
	// arenaSize exceeds the largest result, such as a response of 1 MiB. Untouched pages cost no physical memory.
	arenaSize = 4 << 20
	// resultSize is the space for the fixed part of a result, at the start of the arena.
	resultSize = 64
	// stringSize is the size of an address and a length.
	stringSize = 8
)

var (
	arena struct {
		_     [0]uint64 // Aligns the bytes.
		bytes [arenaSize]byte
	}
	arenaUsed uint32 = resultSize
	// arenaLock is needed although there is one thread: the scheduler may switch goroutines while a result is copied.
	arenaLock sync.Mutex
)

// allocate returns the offset of size bytes in the arena. It must not grow the stack, which allocates.
//
//go:nosplit
func allocate(size uint32) (offset uint32, ok bool) {
	if size > arenaSize-arenaUsed {
		return 0, false
	}
	offset = arenaUsed
	arenaUsed += (size + 7) &^ 7
	return offset, true
}

//go:nosplit
func addressOf(offset uint32) uint32 {
	return uint32(uintptr(unsafe.Pointer(&arena))) + offset
}

// A cursor reads or writes consecutive fields in the arena. In the contract's types each takes a multiple of 4 bytes.
type cursor struct {
	offset uint32
}

func cursorAt(address uint32) *cursor {
	return &cursor{address - addressOf(0)}
}

// begin reserves the arena for one call of the host, and returns a cursor at the call's result.
func begin() *cursor {
	arenaLock.Lock()
	return &cursor{}
}

// end frees the arena.
func (*cursor) end() {
	arenaUsed = resultSize
	arenaLock.Unlock()
}

// finish reserves the arena for the result of an export. It is never freed, because the instance is discarded afterwards.
func finish() *cursor {
	return begin()
}

func (c *cursor) address() uint32 {
	return addressOf(c.offset)
}

func (c *cursor) word() uint32 {
	c.offset += 4
	return binary.LittleEndian.Uint32(arena.bytes[c.offset-4:])
}

// tag reads the case of a variant. The padding after it is undefined.
func (c *cursor) tag() uint8 { return uint8(c.word()) }

// bool also reads whether an option has a value.
func (c *cursor) bool() bool { return c.tag() != 0 }

// failed reads whether a result is an error.
func (c *cursor) failed() bool { return c.bool() }

func (c *cursor) uint16() uint16 { return uint16(c.word()) }

// view reads a list of bytes without copying it.
func (c *cursor) view() []byte {
	start, length := cursorAt(c.word()).offset, c.word()
	if length == 0 {
		return nil
	}
	return arena.bytes[start:][:length]
}

func (c *cursor) bytes() []byte  { return append([]byte{}, c.view()...) }
func (c *cursor) string() string { return string(c.view()) }

// optionalString returns "" for none.
func (c *cursor) optionalString() string {
	if c.bool() {
		return c.string()
	}
	c.offset += stringSize
	return ""
}

func (c *cursor) strings() []string { return list(c, (*cursor).string) }

func (c *cursor) pairs() Pairs {
	return list(c, func(c *cursor) Pair { return Pair{c.string(), c.string()} })
}

func list[T any](c *cursor, read func(*cursor) T) []T {
	elements := cursorAt(c.word())
	items := make([]T, c.word())
	for i := range items {
		items[i] = read(elements)
	}
	return items
}

// valid returns text as the host requires it: an invalid string would trap.
func valid(text string) string {
	return strings.ToValidUTF8(text, "\uFFFD")
}

// reserve returns a cursor at size new bytes.
func reserve(size int) *cursor {
	offset, ok := allocate(uint32(min(size, arenaSize)))
	if !ok {
		panic("picored: the headers, arguments or outcome exceed 4 MiB")
	}
	return &cursor{offset}
}

func (c *cursor) putWord(word uint32) {
	binary.LittleEndian.PutUint32(arena.bytes[c.offset:], word)
	c.offset += 4
}

func (c *cursor) putBool(value bool) {
	if value {
		c.putWord(1)
	} else {
		c.putWord(0)
	}
}

func (c *cursor) putString(text string) {
	text = valid(text)
	target := reserve(len(text))
	copy(arena.bytes[target.offset:], text)
	c.putWord(target.address())
	c.putWord(uint32(len(text)))
}

func (c *cursor) putPair(pair Pair) {
	c.putString(pair.Key)
	c.putString(pair.Value)
}

func (c *cursor) putPairs(pairs Pairs) { putList(c, pairs, 2*stringSize, (*cursor).putPair) }

func putList[T any](c *cursor, items []T, size int, put func(*cursor, T)) {
	address, length := lower(items, size, put)
	c.putWord(address)
	c.putWord(length)
}

// lower copies items, which take size bytes each, to the arena.
func lower[T any](items []T, size int, put func(*cursor, T)) (address, length uint32) {
	elements := reserve(len(items) * size)
	address = elements.address()
	for _, item := range items {
		put(elements, item)
	}
	return address, uint32(len(items))
}
