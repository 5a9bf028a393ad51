package s3

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
	"github.com/balsa-broker/balsa/segment/remote/s3/s3test"
)

// oldPieces is a store whose pieces have outlived the grace period.
type oldPieces struct{ *Store }

func (s oldPieces) List(ctx context.Context, prefix string, visit func(remote.Object) error) error {
	return s.Store.List(ctx, prefix, func(o remote.Object) error {
		if prefix == remote.PiecesPrefix("a") {
			o.Modified = o.Modified.Add(-2 * remote.Grace)
		}
		return visit(o)
	})
}

func TestSweepDeletesInBatches(t *testing.T) {
	for _, c := range []struct {
		batches           bool
		requests, deleted int64
	}{{true, 1, 5}, {false, 6, 4}} {
		var requests atomic.Int64
		server := s3test.Handler("bucket")
		store := open(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost || r.Method == http.MethodDelete {
				requests.Add(1)
			}
			switch {
			case r.Method == http.MethodPost && !c.batches:
				http.Error(w, "<Error><Code>NotImplemented</Code></Error>", http.StatusNotImplemented)
			case r.Method == http.MethodDelete && strings.HasSuffix(r.URL.Path, "/0"):
				http.Error(w, "<Error><Code>RetentionPolicyNotMet</Code></Error>", http.StatusForbidden)
			default:
				server.ServeHTTP(w, r)
			}
		}))
		client := remotetest.NewClient(t, oldPieces{store}, "a")
		for i := range 5 {
			testkit.Must(t, client.Put(t.Context(), fmt.Sprint("a/pieces/", i), remote.Bytes([]byte{1})))
		}
		swept, err := client.Sweep(t.Context(), remote.Sweep{
			Referenced: func(context.Context, []string, func(string)) (bool, error) { return true, nil },
			Confirm:    func(context.Context) error { return nil },
		})
		var left int64
		testkit.Must(t, store.List(t.Context(), "a/pieces/", func(remote.Object) error { left++; return nil }))
		if err != nil || requests.Load() != c.requests || swept.DeletedObjects != c.deleted || left != 5-c.deleted {
			t.Errorf("%+v: %d requests gave %+v, and left %d objects: %v", c, requests.Load(), swept, left, err)
		}
	}
}
