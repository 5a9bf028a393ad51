package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	defaultTimeout = 30 * time.Second
	// A transfer gets more time in proportion to its size. An upload shows progress while its body is read, and needs
	// the extra time only until the store has synced it. A download shows no progress before it is complete.
	syncBytesPerSecond     = 4 << 20
	downloadBytesPerSecond = 256 << 10
	deletesPerSecond       = 30
)

// Options of a Client.
type Options struct {
	// ClusterID returns the ID of this cluster, or "" while it is not known. If it is nil, the client is read-only.
	ClusterID func() string
	// Timeout returns how long a call may make no progress. The default is 30 seconds.
	Timeout func() time.Duration
	// Location names the store in messages. It must not contain secrets.
	Location string
	// Logger receives the changes of the store's health. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// Client is a broker's access to a Store, and is itself a Store. Every call has a deadline (safety rule T6), and only
// this cluster's objects can be changed, while its marker is present (T5). A Client does not retry failed calls.
type Client struct {
	store       Store
	o           Options
	health      health
	markerValid atomic.Pointer[time.Time] // until when the marker need not be read again
}

// NewClient returns a client of store. It does not access the store.
func NewClient(store Store, o Options) *Client {
	if o.ClusterID == nil {
		o.ClusterID = func() string { return "" }
	}
	if o.Timeout == nil {
		o.Timeout = func() time.Duration { return defaultTimeout }
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return &Client{store: store, o: o, health: health{logger: o.Logger}}
}

// ClusterID returns the first element of the names that this client may write.
func (c *Client) ClusterID() string { return c.o.ClusterID() }

// Location names the store, without secrets.
func (c *Client) Location() string { return c.o.Location }

// Put implements Store. It does not use body after it has returned. If a reader of body fails, Put returns that error,
// and the store's health does not change.
func (c *Client) Put(ctx context.Context, name string, body Body) error {
	if err := c.mayChange(ctx, name); err != nil {
		return err
	}
	return c.put(ctx, name, body)
}

// Delete implements Store.
func (c *Client) Delete(ctx context.Context, name string) error {
	if err := c.mayChange(ctx, name); err != nil {
		return err
	}
	return c.delete(ctx, name)
}

// Get implements Store. It can read the objects of any cluster.
func (c *Client) Get(ctx context.Context, name string, offset int64, p []byte) error {
	if err := ValidName(name); err != nil {
		return err
	}
	if offset < 0 {
		return fmt.Errorf("get %s: negative offset %d", name, offset)
	}
	size := int64(len(p))
	call := c.begin(ctx, OpGet, name, size, time.Duration(size/downloadBytesPerSecond)*time.Second)
	return call.end(c.attribute(call.ctx, name, c.store.Get(call.ctx, name, offset, p)))
}

// attribute decides whether the failure of a download concerns the object or the whole store, by reading a marker. An
// unmounted directory lacks every object, and a wrong key is refused every object.
func (c *Client) attribute(ctx context.Context, name string, err error) error {
	missing, id := errors.Is(err, ErrNotFound), c.ClusterID()
	if id == "" || name == MarkerName(id) || !(missing || errors.Is(err, ErrRefused)) {
		return err
	}
	markerErr := c.store.Get(ctx, MarkerName(id), 0, make([]byte, 1))
	if owner := ClusterOf(name); owner != id && errors.Is(markerErr, ErrNotFound) { // this cluster may be new
		markerErr = c.store.Get(ctx, MarkerName(owner), 0, make([]byte, 1))
	}
	switch {
	case errors.Is(markerErr, ErrNotFound):
		return ErrNoMarker
	case markerErr != nil:
		return markerErr
	case missing:
		return err
	}
	return fmt.Errorf("%w: %s", ErrUnreadable, err.Error())
}

// List implements Store. The time that visit takes does not count towards the deadline.
func (c *Client) List(ctx context.Context, prefix string, visit func(Object) error) error {
	if err := validPrefix(prefix); err != nil {
		return err
	}
	call := c.begin(ctx, OpList, prefix, 0, 0)
	return call.end(c.store.List(call.ctx, prefix, func(o Object) error {
		return call.callBack(func() error { return visit(o) })
	}))
}

// Names returns the sorted names of the objects with a prefix, without that prefix.
func (c *Client) Names(ctx context.Context, prefix string) (names []string, err error) {
	err = c.List(ctx, prefix, func(o Object) error {
		names = append(names, strings.TrimPrefix(o.Name, prefix))
		return nil
	})
	slices.Sort(names)
	return names, err
}

// Clusters returns the sorted IDs of the clusters that have, or once had, objects in the store.
func (c *Client) Clusters(ctx context.Context) (ids []string, err error) {
	if lister, ok := c.store.(ClusterLister); ok {
		call := c.begin(ctx, OpList, "/", 0, 0)
		ids, err = lister.Clusters(call.ctx)
		err = call.end(err)
	} else {
		err = c.List(ctx, "", func(o Object) error {
			ids = append(ids, ClusterOf(o.Name))
			return nil
		})
	}
	if err != nil {
		return nil, err
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return !validElement(id) }), nil
}

func (c *Client) put(ctx context.Context, name string, body Body) error {
	call := c.begin(ctx, OpPut, name, body.Size, time.Duration(body.Size/syncBytesPerSecond)*time.Second)
	open := func() io.Reader { return &bodyReader{call: call, open: body.Open, left: body.Size} }
	return call.end(c.store.Put(call.ctx, name, Body{Size: body.Size, Open: open}))
}

func (c *Client) delete(ctx context.Context, name string) error {
	call := c.begin(ctx, OpDelete, name, 0, 0)
	return call.end(c.store.Delete(call.ctx, name))
}

// putOnce stores an object whose name determines its content, so a locked object of that name is as good.
func (c *Client) putOnce(ctx context.Context, name string, content []byte) error {
	if err := c.put(ctx, name, Bytes(content)); !errors.Is(err, ErrLocked) {
		return err
	}
	return nil
}

// batchSize returns how many names deleteBatch accepts.
func (c *Client) batchSize() int {
	if _, ok := c.store.(BatchDeleter); ok {
		return MaxBatch
	}
	return 1
}

func (c *Client) deleteBatch(ctx context.Context, names []string) (locked []bool, err error) {
	if deleter, ok := c.store.(BatchDeleter); ok {
		call := c.begin(ctx, OpDelete, names[0], 0, time.Duration(len(names)/deletesPerSecond)*time.Second)
		locked, err = deleter.DeleteBatch(call.ctx, names)
		return locked, call.end(err)
	}
	if err := c.delete(ctx, names[0]); !errors.Is(err, ErrLocked) {
		return []bool{false}, err
	}
	return []bool{true}, nil
}

// call is one call of a store. Its context ends when the store has made no progress for the timeout.
type call struct {
	client  *Client
	op      Op
	name    string
	size    int64
	caller  context.Context
	ctx     context.Context
	cancel  context.CancelCauseFunc
	timeout time.Duration
	timer   *time.Timer

	// busy is a lock that is held while the caller's code runs, which may wait for a disk. It guards callerErr.
	busy      chan struct{}
	callerErr error
}

func (c *Client) begin(ctx context.Context, op Op, name string, size int64, extra time.Duration) *call {
	k := &call{client: c, op: op, name: name, size: size, caller: ctx, busy: make(chan struct{}, 1)}
	k.timeout = c.o.Timeout() + extra
	k.ctx, k.cancel = context.WithCancelCause(ctx)
	k.timer = time.AfterFunc(k.timeout, func() {
		k.cancel(fmt.Errorf("%w: no response for %v", ErrSlow, k.timeout))
	})
	return k
}

// callBack runs the caller's code on behalf of the store, unless the call has ended, and restarts the timeout.
func (k *call) callBack(f func() error) error {
	k.busy <- struct{}{}
	defer func() { <-k.busy }()
	if err := context.Cause(k.ctx); err != nil {
		return err
	}
	k.timer.Stop()
	defer k.timer.Reset(k.timeout)
	err := f()
	if err != nil {
		k.callerErr = err
		k.cancel(err) // the store must not try again
	}
	return err
}

// end finishes the call with the store's result, records the outcome, and returns the error for the caller.
func (k *call) end(err error) error {
	timedOut := context.Cause(k.ctx)
	k.cancel(nil)
	k.busy <- struct{}{}
	k.timer.Stop()
	callerErr := k.callerErr
	<-k.busy
	switch {
	case callerErr != nil:
		return callerErr
	case err == nil, AboutObject(err):
	case k.caller.Err() != nil:
		return context.Cause(k.caller)
	case timedOut != nil:
		err = timedOut
	case CauseOf(err) == "":
		err = fmt.Errorf("%w: %w", ErrDown, err)
	}
	k.client.health.record(k.op, k.size, err)
	if err != nil {
		return fmt.Errorf("%s %s: %w", k.op, k.name, err)
	}
	return nil
}

// bodyReader reads a caller's Body for the store.
type bodyReader struct {
	call *call
	open func() io.Reader
	r    io.Reader // nil before the first Read
	left int64
}

// Read withholds the bytes that arrive together with an error, so that a store never receives the complete content of
// a body that failed.
func (b *bodyReader) Read(p []byte) (int, error) {
	if b.left == 0 {
		return 0, io.EOF
	}
	var n int
	err := b.call.callBack(func() (err error) {
		if b.r == nil {
			b.r = b.open()
		}
		n, err = b.r.Read(p[:min(int64(len(p)), b.left)])
		switch {
		case !errors.Is(err, io.EOF):
			return err
		case int64(n) < b.left:
			return fmt.Errorf("put %s: the content is %d bytes short", b.call.name, b.left-int64(n))
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	b.left -= int64(n)
	return n, nil
}
