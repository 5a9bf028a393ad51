package bystander

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
)

const (
	// largestBytes is the size of the largest message.
	largestBytes = 4_000_000
	// idBytes is the size of the number with which a checked message begins.
	idBytes = 8
)

// noise returns the incompressible content of all messages, which callers must not change.
var noise = sync.OnceValue(func() []byte {
	b := make([]byte, largestBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
})

// newMessage returns a body that checkMessage accepts.
func newMessage(id, sizeBytes int) []byte {
	body := bytes.Clone(noise()[:sizeBytes])
	binary.BigEndian.PutUint64(body, uint64(id))
	return body
}

// checkMessage returns the ID of a body from newMessage.
func checkMessage(body []byte, sizeBytes int) (id int, err error) {
	if len(body) != sizeBytes || !bytes.Equal(body[idBytes:], noise()[idBytes:sizeBytes]) {
		return 0, fmt.Errorf("received %d bytes that differ from the %d bytes that were sent", len(body), sizeBytes)
	}
	return int(binary.BigEndian.Uint64(body)), nil
}

// logLines returns text that takes a compressor as much work as an application's log does.
func logLines(sizeBytes int) []byte {
	rng := rand.New(rand.NewPCG(1, 1))
	var text []byte
	for len(text) < sizeBytes {
		text = fmt.Appendf(text, `{"id": %d, "user": "u%d", "path": "/item/%d", "ms": %f}`+"\n",
			rng.Int64N(1<<40), rng.IntN(10_000), rng.IntN(100_000), rng.Float64())
	}
	return text[:sizeBytes]
}
