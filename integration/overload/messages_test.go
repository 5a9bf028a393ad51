//go:build integration

package overload

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
)

// messages makes the bodies for one destination, and records which were acknowledged and which were read.
type messages struct {
	t *testing.T

	mu          sync.Mutex // guards the fields below
	sizes       []int      // by ID
	acked, read map[uint64]bool
	ackedBytes  int
}

// noise is the incompressible content of all bodies, after their ID.
var noise = func() []byte {
	b := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}()

func newMessages(t *testing.T) *messages {
	return &messages{t: t, acked: map[uint64]bool{}, read: map[uint64]bool{}}
}

// next returns a new body with between half of size and size bytes.
func (m *messages) next(rng *rand.Rand, size int) (id uint64, body []byte) {
	body = bytes.Clone(noise[:size-rng.IntN(size/2)])
	m.mu.Lock()
	defer m.mu.Unlock()
	id = uint64(len(m.sizes))
	m.sizes = append(m.sizes, len(body))
	binary.BigEndian.PutUint64(body, id)
	return id, body
}

func (m *messages) acknowledged(id uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.acked[id] = true
	m.ackedBytes += m.sizes[id]
}

func (m *messages) received(body []byte) {
	id := binary.BigEndian.Uint64(body)
	m.mu.Lock()
	defer m.mu.Unlock()
	if id >= uint64(len(m.sizes)) || !bytes.Equal(body[8:], noise[8:m.sizes[id]]) {
		m.t.Errorf("message %d has arrived with other content", id)
	}
	m.read[id] = true
}

func (m *messages) progress() (count, size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.acked), m.ackedBytes
}

// allRead returns an error unless every acknowledged message was read.
func (m *messages) allRead() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	missing := 0
	for id := range m.acked {
		if !m.read[id] {
			missing++
		}
	}
	if missing > 0 {
		return fmt.Errorf("%d of %d acknowledged messages were not read", missing, len(m.acked))
	}
	return nil
}
