package picored

import (
	"errors"
	"unsafe"
)

// Bucket is a cache that is private to the handler on this node. A run's writes are committed only if the run succeeds.
type Bucket struct {
	handle uint32
}

// OpenBucket opens the handler's only bucket.
func OpenBucket() (*Bucket, error) {
	c := begin()
	defer c.end()
	bucketOpen("default", c.address())
	if c.failed() {
		return nil, readBucketError(c)
	}
	return &Bucket{c.word()}, nil
}

// Get returns the value of key, or nil if there is none. An empty value is not nil.
func (b *Bucket) Get(key string) ([]byte, error) {
	c := begin()
	defer c.end()
	bucketGet(b.handle, valid(key), c.address())
	if c.failed() {
		return nil, readBucketError(c)
	}
	if !c.bool() {
		return nil, nil
	}
	return c.bytes(), nil
}

// Set stores value under key.
func (b *Bucket) Set(key string, value []byte) error {
	c := begin()
	defer c.end()
	bucketSet(b.handle, valid(key), unsafe.SliceData(value), uint32(len(value)), c.address())
	if c.failed() {
		return readBucketError(c)
	}
	return nil
}

// Delete removes key, if it exists.
func (b *Bucket) Delete(key string) error {
	c := begin()
	defer c.end()
	bucketDelete(b.handle, valid(key), c.address())
	if c.failed() {
		return readBucketError(c)
	}
	return nil
}

// Exists reports whether key has a value.
func (b *Bucket) Exists(key string) (bool, error) {
	c := begin()
	defer c.end()
	bucketExists(b.handle, valid(key), c.address())
	if c.failed() {
		return false, readBucketError(c)
	}
	return c.bool(), nil
}

// Keys returns all keys.
func (b *Bucket) Keys() ([]string, error) {
	c := begin()
	defer c.end()
	bucketListKeys(b.handle, 0, 0, c.address())
	failed := c.failed()
	c.word() // Padding before a record with a u64, the cursor. picored returns all keys on the first page.
	if failed {
		return nil, readBucketError(c)
	}
	return c.strings(), nil
}

func readBucketError(c *cursor) error {
	switch c.tag() {
	case 0:
		return errors.New("keyvalue: no such store")
	case 1:
		return Permanent(errors.New("keyvalue: access denied"))
	}
	return errors.New("keyvalue: " + c.string())
}
