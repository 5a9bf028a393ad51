package share

import (
	"bytes"
	"encoding/binary"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/balsa-broker/balsa/cluster/testbed"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// produceHuge appends a compressed batch of three records without keys and headers. The second is too large to buffer,
// and the values of the others are one zero byte.
func (w *world) produceHuge() {
	w.t.Helper()
	out := bytes.NewBuffer(make([]byte, record.HeaderSize))
	z, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedFastest))
	testkit.Must(w.t, err)
	write := func(b []byte) {
		_, err := z.Write(b)
		testkit.Must(w.t, err)
	}
	zeros := make([]byte, 1<<20)
	for i, size := range []int{1, 129 << 20, 1} {
		head := binary.AppendVarint([]byte{0, 0, byte(2 * i), 1}, int64(size)) // attributes, time, offset, no key
		write(append(binary.AppendVarint(nil, int64(len(head)+size+1)), head...))
		for left := size + 1; left > 0; left -= len(zeros) { // the last zero counts the headers
			write(zeros[:min(left, len(zeros))])
		}
	}
	testkit.Must(w.t, z.Close())
	b, now := record.Batch(out.Bytes()), time.Now().UnixMilli()
	b.Seal(int16(record.CodecZstd), 3, now, now, -1, -1, -1)
	_, err = record.Validate(b, &record.ValidateOptions{}) // a producer may send it
	testkit.Must(w.t, err)
	testkit.Must(w.t, w.leader().log.Append(b, -1, hangs).Result().Err)
}

// A record that is too large to examine does not block a group with a filter. The consumer gets it, and the rest of its
// batch.
func TestHugeRecordPassesAFilter(t *testing.T) { testbed.Simulate(t, testHugeRecordPassesAFilter) }

func testHugeRecordPassesAFilter(t *testing.T) {
	w := newWorld(t, 1, nil)
	w.set("balsa.filter.tags", "a", "share.record.lock.duration.ms", "60000")
	w.produce("before")
	w.produceHuge()
	w.produce("behind")
	c := w.session("g")
	w.gets(c, upTo(10), Acquired{2, 3, 1})
	testkit.Must(t, w.ack(c, Ack{2, 3, Accept}))
	w.stands("g", 5, 0)
}

// A record that is too large to examine is dead-lettered without key and value, and does not block later dead letters.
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
	testkit.Must(t, err)
	testkit.Until(t, "an attempt", func() bool { return w.written() != "" || c.s.counts[failedLetters].Load() > 0 })
	if got := w.written(); got != "0:\x00 1: 2: 3:v3" {
		t.Fatalf("letters: %q", got)
	}
}

// watchedFS calls read after each read of a file.
type watchedFS struct {
	vfs.FS
	read func(name string)
}

type watchedFile struct {
	vfs.File
	read func(name string)
}

func (w watchedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return &watchedFile{f, w.read}, nil
}

func (f *watchedFile) ReadAt(b []byte, at int64) (int, error) {
	defer f.read(f.Name())
	return f.File.ReadAt(b, at)
}

// A read finds nothing if its segment and the next are deleted while it skips a compaction gap. That must not settle
// the records of later segments.
func TestSegmentGoesUnderARead(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, map[string]string{"cleanup.policy": "compact,delete", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"})
	var reads atomic.Int64 // of the first segment, until it is deleted
	w.kill(0)
	w.fs = watchedFS{vfs.OS(), func(name string) {
		if strings.Contains(name, "t-0-") && strings.HasSuffix(name, "00000000000000000000.log") && reads.Add(-1) == 0 {
			log := w.leader().log
			_, err := log.DeleteRecords(w.ctx, 2)
			testkit.Must(t, err)
			testkit.Until(t, "two segments are gone", func() bool { return !slices.Contains(log.Checkpoints(), 0) })
		}
	}}
	w.start(0)
	for _, key := range []string{"a", "a", "b"} { // a segment each
		w.produce(strings.Repeat(key, 300<<10))
	}
	testkit.Until(t, "the first record is compacted away", func() bool { return w.leader().log.Compactor().CleanedOffset() == 2 })
	c := w.session("g")
	reads.Store(2) // the first one looks for the offset
	got := w.acquire(c, upTo(1))
	if reads.Load() > 0 {
		t.Fatal("the segment was not deleted")
	}
	if got = append(got, w.acquire(c, upTo(1))...); len(got) == 0 || got[0] != (Acquired{2, 2, 1}) {
		t.Errorf("acquired %v", got)
	}
}
