package storemaint

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/remote/remotetest"
)

func TestRuleT16CopiesOfAClusterDeleteNothing(t *testing.T) {
	testbed.Simulate(t, testRuleT16CopiesOfAClusterDeleteNothing)
}

func testRuleT16CopiesOfAClusterDeleteNothing(t *testing.T) {
	store, dir, copiedDir := &remotetest.Memory{}, t.TempDir(), t.TempDir()
	wantSweep := func(b *broker, want error) {
		t.Helper()
		testkit.Until(t, "the controller has its marker", func() bool { return b.isController() && b.marked() })
		_, err := b.Sweep(t.Context())
		if s := b.Status(t.Context()).Brokers[0]; !errors.Is(err, want) || s.Copied != (want != nil) {
			t.Fatalf("the sweep gives %v, want %v: %+v", err, want, s)
		}
	}
	original := startIn(t, dir, store)
	wantSweep(original, nil)
	oldest := store.Objects(original.tokenName(""))[0].Name
	original.stop()
	testkit.Must(t, os.CopyFS(copiedDir, os.DirFS(dir)))
	original = startIn(t, dir, store)
	wantSweep(original, nil) // a restart is no copy

	clone := startIn(t, copiedDir, store)
	wantSweep(clone, errCopied)
	wantSweep(original, errCopied)
	forget := func() {
		_, err := original.CreateMarker(t.Context())
		testkit.Must(t, err)
		wantSweep(original, nil)
	}
	forget()
	wantSweep(clone, errCopied)
	wantSweep(original, errCopied) // the copy was still running
	clone.stop()
	forget()

	for range maxTokens {
		original.tokens.mu.Lock()
		original.tokens.issued = time.Now().Add(-tokenLifetime)
		original.tokens.mu.Unlock()
		wantSweep(original, nil)
	}
	// A deleted token returns if the store is moved, or is repaired from a copy.
	testkit.Must(t, store.Put(t.Context(), oldest, remote.Bytes([]byte("x"))))
	wantSweep(original, nil)
	stored, known, err := original.readTokens(t.Context())
	if err != nil || len(stored) != 1 || len(known) != maxTokens {
		t.Errorf("%d tokens are stored, and %d are known: %v", len(stored), len(known), err)
	}
}
