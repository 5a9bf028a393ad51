// Package remotetest provides a store in memory, a wrapper that makes calls fail, and the tests that every store must
// pass.
package remotetest

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Memory is a remote.Store in memory. The zero value is an empty store. It works in simulated time.
type Memory struct {
	mu      sync.Mutex // guards objects
	objects map[string]object
}

type object struct {
	content  []byte // never modified
	modified time.Time
}

// NewClient returns a client of store for the given cluster, and creates the cluster's marker.
func NewClient(t testkit.T, store remote.Store, cluster string) *remote.Client {
	t.Helper()
	c := remote.NewClient(store, remote.Options{ClusterID: func() string { return cluster }, Location: "memory"})
	testkit.Must(t, c.CreateMarker(context.Background()))
	return c
}

// Put implements remote.Store.
func (m *Memory) Put(ctx context.Context, name string, body remote.Body) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	content := make([]byte, body.Size)
	if _, err := io.ReadFull(body.Open(), content); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects == nil {
		m.objects = map[string]object{}
	}
	m.objects[name] = object{content: content, modified: time.Now()}
	return nil
}

// Get implements remote.Store.
func (m *Memory) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	o, ok := m.objects[name]
	m.mu.Unlock()
	if !ok {
		return remote.ErrNotFound
	}
	if offset+int64(len(p)) > int64(len(o.content)) {
		return remote.ErrTruncated
	}
	copy(p, o.content[offset:])
	return nil
}

// List implements remote.Store.
func (m *Memory) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, o := range m.Objects(prefix) {
		if err := visit(o); err != nil {
			return err
		}
	}
	return nil
}

// Delete implements remote.Store.
func (m *Memory) Delete(ctx context.Context, name string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.objects, name)
	return nil
}

// Objects returns the objects whose names start with prefix, sorted by name.
func (m *Memory) Objects(prefix string) []remote.Object {
	m.mu.Lock()
	defer m.mu.Unlock()
	var out []remote.Object
	for _, name := range slices.Sorted(maps.Keys(m.objects)) {
		if o := m.objects[name]; strings.HasPrefix(name, prefix) {
			out = append(out, remote.Object{Name: name, Size: int64(len(o.content)), Modified: o.modified})
		}
	}
	return out
}

// Flip inverts one bit of the byte at offset. The object must exist.
func (m *Memory) Flip(name string, offset int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o := m.objects[name]
	o.content = slices.Clone(o.content)
	o.content[offset] ^= 1
	m.objects[name] = o
}

// Age makes all present objects older by d.
func (m *Memory) Age(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, o := range m.objects {
		o.modified = o.modified.Add(-d)
		m.objects[name] = o
	}
}
