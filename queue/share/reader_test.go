package share

import (
	"bytes"
	"encoding/binary"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/balsa-broker/balsa/protocol/record"
)

// produceHuge appends a compressed batch of three records without keys and headers. The second is larger than what a walk brings into
// memory. The values of the others are one zero byte.
func (w *world) produceHuge() {
	w.t.Helper()
	out := bytes.NewBuffer(make([]byte, record.HeaderSize))
	z, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest))
	must(w.t, err)
	write := func(b []byte) {
		_, err := z.Write(b)
		must(w.t, err)
	}
	zeros := make([]byte, 1<<20)
	for i, size := range []int{1, 129 << 20, 1} {
		head := binary.AppendVarint([]byte{0, 0, byte(2 * i), 1}, int64(size)) // attributes, time, offset, no key
		write(append(binary.AppendVarint(nil, int64(len(head)+size+1)), head...))
		for left := size + 1; left > 0; left -= len(zeros) { // the last zero counts the headers
			write(zeros[:min(left, len(zeros))])
		}
	}
	must(w.t, z.Close())
	b, now := record.Batch(out.Bytes()), time.Now().UnixMilli()
	b.Seal(int16(record.CodecZstd), 3, now, now, -1, -1, -1)
	_, err = record.Validate(b, &record.ValidateOptions{}) // a producer may send it
	must(w.t, err)
	must(w.t, w.leader().log.Append(b, -1, hangs).Result().Err)
}

// A record that is too large to be looked at does not stop a group with a filter. The consumer gets it, and the rest of its batch.
func TestHugeRecordPassesAFilter(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.set("balsa.filter.tags", "a")
	w.produce("before")
	w.produceHuge()
	w.produce("behind")
	c := w.session("g")
	w.gets(c, upTo(10), Acquired{2, 3, 1})
	must(t, w.ack(c, Ack{2, 3, Accept}))
	w.stands("g", 5, 0)
}

// A record that is too large to be looked at gets a letter without key and value, and does not hold up the letters behind it.
func TestHugeRecordGetsItsLetter(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.createTopic("dlq.t", map[string]string{takesLetters: "true"})
	w.set("errors.deadletterqueue.topic.name", "dlq.t", "errors.deadletterqueue.copy.record.enable", "true")
	w.produceHuge()
	w.produce("3")
	c := w.session("g")
	w.gets(c, upTo(10), Acquired{0, 3, 1})
	_, err := c.Acknowledge(w.key, []Ack{{0, 3, Reject}})
	must(t, err)
	until(t, "an attempt", func() bool { return w.written() != "" || c.s.counts[failedLetters].Load() > 0 })
	if got := w.written(); got != "0:\x00 1: 2: 3:v3" {
		t.Fatalf("letters: %q", got)
	}
}
