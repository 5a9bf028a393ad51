package remotetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Suite tests that a store keeps the contract of remote.Store. It uses new cluster IDs, and deletes its objects. A store
// that lists in pages is tested with manyObjects, which should exceed the size of a page.
func Suite(t *testing.T, store remote.Store, manyObjects int) {
	for name, test := range map[string]func(*suite){
		"ranges": (*suite).ranges, "missing": (*suite).missing, "list": (*suite).list, "failed body": (*suite).failedBody,
		"cancelled": (*suite).cancelled, "marker": (*suite).marker, "many": func(s *suite) { s.many(manyObjects) },
	} {
		t.Run(name, func(t *testing.T) {
			id := fmt.Sprintf("-Suite_%x", remote.Random()) // the characters of real IDs
			c := remote.NewClient(store, remote.Options{
				ClusterID: func() string { return id }, Timeout: func() time.Duration { return testkit.Timeout },
			})
			testkit.Must(t, c.CreateMarker(t.Context()))
			s := &suite{T: t, store: store, client: c, id: id}
			defer func() {
				s.each(s.names(id+"/"), func(name string) error { return store.Delete(t.Context(), name) })
				s.wantNames(id + "/")
			}()
			test(s)
		})
	}
}

type suite struct {
	*testing.T
	store  remote.Store
	client *remote.Client
	id     string
}

func content(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b) // never fails
	return b
}

func (s *suite) put(name string, b []byte) {
	s.Helper()
	testkit.Must(s, s.client.Put(s.Context(), name, remote.Bytes(b)))
}

func (s *suite) want(err, want error) {
	if s.Helper(); !errors.Is(err, want) {
		s.Errorf("got %v, want %v", err, want)
	}
}

func (s *suite) names(prefix string) (names []string) {
	s.Helper()
	testkit.Must(s, s.client.List(s.Context(), prefix, func(o remote.Object) error {
		names = append(names, o.Name)
		return nil
	}))
	slices.Sort(names)
	return names
}

func (s *suite) wantNames(prefix string, want ...string) {
	s.Helper()
	if got := s.names(prefix); !slices.Equal(got, want) {
		s.Errorf("list %s: got %d names %.10q, want %d", prefix, len(got), got[:min(len(got), 10)], len(want))
	}
}

func (s *suite) each(names []string, f func(name string) error) {
	s.Helper()
	var g errgroup.Group
	g.SetLimit(8)
	for _, name := range names {
		g.Go(func() error { return f(name) })
	}
	testkit.Must(s, g.Wait())
}

func (s *suite) ranges() {
	for _, size := range []int{0, 1, 1000, 5<<20 + 3} {
		name, want := fmt.Sprintf("%s/pieces/a/%d", s.id, size), content(size)
		s.put(name, want)
		got, err := ReadAll(s.Context(), s.client, name, int64(size))
		if testkit.Must(s, err); !bytes.Equal(got, want) {
			s.Errorf("%s has other content", name)
		}
		for _, r := range [][2]int{{0, min(1, size)}, {size / 2, size}, {max(size-1, 0), size}, {size / 3, size / 2}} {
			part := make([]byte, r[1]-r[0])
			testkit.Must(s, s.client.Get(s.Context(), name, int64(r[0]), part))
			if !bytes.Equal(part, want[r[0]:r[1]]) {
				s.Errorf("%s has other content in %v", name, r)
			}
		}
		for _, offset := range []int{max(size-1, 0), size, size + 100} {
			s.want(s.client.Get(s.Context(), name, int64(offset), make([]byte, 2)), remote.ErrTruncated)
		}
	}
	s.want(s.client.Health().Err, nil)
}

func (s *suite) missing() {
	name := s.id + "/pieces/a/b"
	s.put(name, content(10))
	for range 2 {
		testkit.Must(s, s.client.Delete(s.Context(), name))
		s.want(s.client.Get(s.Context(), name, 0, make([]byte, 1)), remote.ErrNotFound)
		_, err := remote.Stat(s.Context(), s.client, name)
		s.want(err, remote.ErrNotFound)
	}
	s.wantNames(s.id + "-unknown/")
	s.want(s.client.Health().Err, nil)
}

func (s *suite) list() {
	a, ab, b := s.id+"/topics/a/0/x", s.id+"/topics/ab/0/x", s.id+"/topics/b"
	for _, name := range []string{a, ab, b} {
		s.put(name, content(7))
	}
	s.wantNames(s.id+"/topics/", a, ab, b)
	s.wantNames(s.id+"/topics/a", a, ab)
	s.wantNames(s.id+"/topics/a/", a)
	s.wantNames(s.id + "/topics/c")
	o, err := remote.Stat(s.Context(), s.client, a)
	if testkit.Must(s, err); o.Size != 7 || time.Since(o.Modified).Abs() > time.Hour {
		s.Errorf("got %+v", o)
	}
	errStop := errors.New("stop")
	s.want(s.client.List(s.Context(), s.id+"/", func(remote.Object) error { return errStop }), errStop)
	ids, err := s.client.Clusters(s.Context())
	if testkit.Must(s, err); !slices.Contains(ids, s.id) {
		s.Errorf("the clusters %q lack %s", ids, s.id)
	}
}

func (s *suite) many(n int) {
	var names []string
	for i := range n {
		names = append(names, fmt.Sprintf("%s/topics/%02d/%05d", s.id, i%13, i))
	}
	s.each(names, func(name string) error { return s.client.Put(s.Context(), name, remote.Bytes([]byte{1})) })
	slices.Sort(names)
	s.wantNames(s.id+"/topics/", names...)
}

// failedBody checks that no part of a body is stored if any of its readers fails, even with its last bytes.
func (s *suite) failedBody() {
	name, b, errChecksum := s.id+"/pieces/bad", content(300<<10), errors.New("bad checksum")
	opened := 0
	testkit.Must(s, s.client.Put(s.Context(), name+"-not", remote.Body{Size: int64(len(b)), Open: func() io.Reader {
		opened++
		return bytes.NewReader(b)
	}}))
	for good := range opened {
		for _, length := range []int{100, len(b)} {
			passes := 0
			s.want(s.client.Put(s.Context(), name, remote.Body{Size: int64(len(b)), Open: func() io.Reader {
				if passes++; passes <= good {
					return bytes.NewReader(b)
				}
				return iotest.DataErrReader(io.MultiReader(bytes.NewReader(b[:length]), iotest.ErrReader(errChecksum)))
			}}), errChecksum)
		}
	}
	if s.client.Put(s.Context(), name, remote.Body{Size: int64(len(b)) + 1, Open: remote.Bytes(b).Open}) == nil {
		s.Error("a short body was accepted")
	}
	s.wantNames(name, name+"-not")
	s.want(s.client.Health().Err, nil)
}

// cancelled checks that a listing that was cut short does not look complete.
func (s *suite) cancelled() {
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	s.want(s.client.List(ctx, s.id+"/", func(remote.Object) error { return nil }), context.Canceled)
	s.want(s.client.Get(ctx, remote.MarkerName(s.id), 0, make([]byte, 1)), context.Canceled)
	s.want(s.client.Health().Err, nil)
}

func (s *suite) marker() {
	now, err := s.client.RenewMarker(s.Context())
	if testkit.Must(s, err); time.Since(now).Abs() > time.Hour {
		s.Errorf("the store's time is %v", now)
	}
	testkit.Must(s, s.client.Probe(s.Context(), 1))
	testkit.Must(s, s.store.Delete(s.Context(), remote.MarkerName(s.id)))
	s.want(s.client.CheckMarker(s.Context()), remote.ErrNoMarker)
}

// ReadAll reads a whole object of at most maxBytes.
func ReadAll(ctx context.Context, s remote.Store, name string, maxBytes int64) ([]byte, error) {
	o, err := remote.Stat(ctx, s, name)
	if err != nil {
		return nil, err
	}
	if o.Size > maxBytes {
		return nil, fmt.Errorf("%s has %d bytes, more than the limit of %d", name, o.Size, maxBytes)
	}
	b := make([]byte, o.Size)
	if len(b) == 0 {
		return b, nil
	}
	if err := s.Get(ctx, name, 0, b); err != nil {
		return nil, err
	}
	return b, nil
}
