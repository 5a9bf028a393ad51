// Package remote accesses the object store that holds backups and the older records of tiered topics.
//
// A Store is a bucket (package s3) or a directory. Brokers use it through a Client, which adds deadlines, tracks the
// store's health, and writes and deletes only where the cluster's marker allows it. See docs/design/object-store.md.
package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"
)

// Store holds objects by name. A name consists of elements that are separated by slashes; see ValidName. All methods
// may be called concurrently, and return when their context ends.
type Store interface {
	// Put stores an object, and replaces one of the same name. The object is durable when Put returns nil. After an
	// error the object may exist or may still appear, but never with only a part of its content.
	Put(ctx context.Context, name string, body Body) error
	// Get fills p with the object's bytes from offset on. It returns ErrNotFound if the object does not exist, and
	// ErrTruncated if the object ends before p is full. It does not use p after it has returned.
	Get(ctx context.Context, name string, offset int64, p []byte) error
	// List calls visit for each object whose name starts with prefix, in no particular order. It stops at the first
	// error of visit, and returns it.
	List(ctx context.Context, prefix string, visit func(Object) error) error
	// Delete removes an object. It is not an error if the object does not exist.
	Delete(ctx context.Context, name string) error
}

// ClusterLister is a Store that can find the first elements of its names without listing all objects.
type ClusterLister interface {
	Clusters(ctx context.Context) ([]string, error)
}

// MaxBatch is the most objects that one call of DeleteBatch deletes.
const MaxBatch = 1000

// BatchDeleter is a Store that can delete many objects with one request.
type BatchDeleter interface {
	// DeleteBatch is Delete for each name. Instead of returning ErrLocked, it says for each name whether it is locked.
	DeleteBatch(ctx context.Context, names []string) (locked []bool, err error)
}

// Object describes a stored object.
type Object struct {
	Name string
	Size int64
	// Modified is when the object was written, according to the store's clock.
	Modified time.Time
}

// Body is the content of an object that is being stored.
type Body struct {
	Size int64
	// Open returns a reader of exactly Size bytes. A store may call it several times, for example to compute a checksum
	// before it sends the content, and every reader must return the same bytes. If a reader fails before it has
	// returned all bytes, nothing is stored.
	Open func() io.Reader
}

// Bytes returns a Body with the content b.
func Bytes(b []byte) Body {
	return Body{Size: int64(len(b)), Open: func() io.Reader { return bytes.NewReader(b) }}
}

// Stat describes one object. It returns ErrNotFound if the object does not exist.
func Stat(ctx context.Context, s Store, name string) (Object, error) {
	var found Object
	err := s.List(ctx, name, func(o Object) error {
		if o.Name == name {
			found = o
		}
		return nil
	})
	if err == nil && found.Name == "" {
		err = fmt.Errorf("%s: %w", name, ErrNotFound)
	}
	return found, err
}
