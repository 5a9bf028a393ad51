package remote_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

// fixture is a store in memory with a client of the cluster "a".
type fixture struct {
	t      *testing.T
	ctx    context.Context
	memory *remotetest.Memory
	faults *remotetest.Faulty
	*remote.Client
}

// simulate runs a test in simulated time.
func simulate(t *testing.T, test func(t *testing.T, f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, ctx: t.Context(), memory: &remotetest.Memory{}}
		f.faults = remotetest.NewFaulty(f.memory)
		f.Client = remotetest.NewClient(t, f.faults, "a")
		test(t, f)
	})
}

// store writes objects directly, as any cluster may have done.
func (f *fixture) store(names ...string) {
	for _, name := range names {
		testkit.Must(f.t, f.memory.Put(f.ctx, name, remote.Bytes([]byte{1})))
	}
}

func (f *fixture) wantStored(want bool, names ...string) {
	f.t.Helper()
	for _, name := range names {
		if _, err := remote.Stat(f.ctx, f.memory, name); (err == nil) != want {
			f.t.Errorf("%s exists: %v, want %v", name, err == nil, want)
		}
	}
}

func TestRuleT6EveryCallHasADeadline(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.faults.Set(remotetest.Fault{Delay: time.Hour})
		for _, call := range []func() error{
			func() error { return f.Put(f.ctx, "a/pieces/x", remote.Bytes([]byte{1})) },
			func() error { return f.Get(f.ctx, "a/marker", 0, make([]byte, 1)) },
			func() error { return f.List(f.ctx, "a/", func(remote.Object) error { return nil }) },
			func() error { return f.Delete(f.ctx, "a/pieces/x") },
		} {
			began := time.Now()
			wantError(t, call(), remote.ErrSlow)
			if took := time.Since(began); took != 30*time.Second {
				t.Errorf("the call took %v", took)
			}
			wantCause(t, f.Client, remote.Slow)
		}
	})
}

// trickle reads a body one byte every 20 seconds.
type trickle struct{ remote.Store }

func (s trickle) Put(ctx context.Context, name string, body remote.Body) error {
	r := iotest.OneByteReader(body.Open())
	for {
		if _, err := r.Read(make([]byte, 1)); errors.Is(err, io.EOF) {
			return s.Store.Put(ctx, name, body)
		} else if err != nil {
			return err
		}
		time.Sleep(20 * time.Second)
	}
}

func TestProgressExtendsTheDeadline(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		slow := remote.NewClient(trickle{f.memory}, remote.Options{ClusterID: f.ClusterID})
		testkit.Must(t, slow.Put(f.ctx, "a/pieces/x", remote.Bytes(make([]byte, 100))))
		testkit.Must(t, f.List(f.ctx, "a/", func(remote.Object) error {
			time.Sleep(time.Hour)
			return nil
		}))
	})
}

// lateReader keeps the body of a Put that fails.
type lateReader struct {
	remote.Store
	body io.Reader
}

func (s *lateReader) Put(_ context.Context, _ string, body remote.Body) error {
	s.body = body.Open()
	return io.ErrClosedPipe
}

func TestBodyIsNotReadAfterPutHasReturned(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		store, content := &lateReader{Store: f.memory}, strings.NewReader("abc")
		c := remote.NewClient(store, remote.Options{ClusterID: f.ClusterID})
		wantError(t, c.Put(f.ctx, "a/pieces/x", remote.Body{Size: 3, Open: func() io.Reader { return content }}), remote.ErrDown)
		if _, err := store.body.Read(make([]byte, 3)); err == nil || content.Len() != 3 {
			t.Errorf("the body was read: %v", err)
		}
	})
}

func TestFullStoreIsNotHiddenByCallsThatSucceed(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		large := remote.Bytes(make([]byte, 1000))
		f.faults.Set(remotetest.Fault{Err: remote.ErrFull})
		wantError(t, f.Put(f.ctx, "a/pieces/x", large), remote.ErrFull)
		f.faults.SetHook(nil)
		testkit.Must(t, f.Probe(f.ctx, 1))
		wantCause(t, f.Client, remote.Full)
		testkit.Must(t, f.Put(f.ctx, "a/pieces/x", large))
		wantCause(t, f.Client, "")
		if got, want := f.Counters(remote.OpPut), uint64(1); got.Failures != want {
			t.Errorf("got %+v", got)
		}
	})
}

func TestProbeClearsEveryKindOfFailure(t *testing.T) {
	simulate(t, func(t *testing.T, f *fixture) {
		f.faults.Set(remotetest.Fault{Err: remote.ErrRefused})
		began := time.Now()
		_ = f.Put(f.ctx, "a/pieces/x", remote.Bytes(nil))
		_ = f.Get(f.ctx, "a/marker", 0, make([]byte, 1))
		_ = f.Delete(f.ctx, "a/pieces/x")
		time.Sleep(time.Second)
		wantError(t, f.Probe(f.ctx, 1), remote.ErrRefused)
		if h := f.Health(); h.Cause != remote.Refused || !h.Since.Equal(began) {
			t.Errorf("got %+v", h)
		}
		f.faults.SetHook(nil)
		testkit.Must(t, f.Probe(f.ctx, 1))
		wantCause(t, f.Client, "")
	})
}
