package transport

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// growthCounter counts the parts that did not fit into the buffer that the transport had provided.
type growthCounter struct {
	*modelLog
	grown int
}

func (g *growthCounter) EncodeEntries(buf []byte, e []*raft.Log, maxBytes int) ([]byte, int, error) {
	out, n, err := g.modelLog.EncodeEntries(buf, e, maxBytes)
	if len(out) > cap(buf) {
		g.grown++
	}
	return out, n, err
}

// The log of a queue has small acknowledgements between its large messages.
func TestPartsOfMixedSizesGetFittingBuffers(t *testing.T) {
	group := &growthCounter{modelLog: &modelLog{}}
	e, err := newNetwork(t).mux(1, nil).Register(1, 1, group)
	testkit.Must(t, err)

	large := strings.Repeat("x", 1<<20)
	for range 10 {
		for _, data := range []string{large, "one", "two", large[:100_000], "three"} {
			buf, _, err := e.encodePart(header{}, appendPart{}, entries(1, 1, data), e.m.o.MaxPartBytes)
			testkit.Must(t, err)
			if !bytes.HasSuffix(buf.b, []byte(data)) {
				t.Fatalf("the part lacks its entry of %d bytes", len(data))
			}
			if cap(buf.b) > max(4*len(buf.b), memory.Small) {
				t.Fatalf("a part of %d bytes keeps a buffer of %d", len(buf.b), cap(buf.b))
			}
			buf.free()
		}
	}
	if group.grown != 1 {
		t.Errorf("%d parts needed a new buffer, want only the first", group.grown)
	}
}

func TestAnswerTakesOnlyItsOwnSize(t *testing.T) {
	const size = 1<<20 + 100
	n := newNetwork(t)
	caller, answering := n.mux(1, nil), n.mux(2, nil)
	answering.Handle(7, func(context.Context, int32, []byte) ([]byte, error) { return make([]byte, size), nil })

	answer, err := caller.Call(short(t), 2, 7, nil)
	testkit.Must(t, err)
	if len(answer) != size || cap(answer) != size {
		t.Errorf("the answer has %d bytes in a buffer of %d, want %d for both", len(answer), cap(answer), size)
	}
}
