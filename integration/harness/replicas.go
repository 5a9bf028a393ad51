package harness

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sort"
	"strings"

	"github.com/balsa-broker/balsa/protocol/record"
)

// Batches returns the digests of a replica's record batches by base offset, and the next offset. It reads the segment
// files of a stopped broker with its own parser, so that the check does not depend on the product's reader.
func (n *Node) Batches(topic string, partition int32) (map[int64][32]byte, int64, error) {
	out := map[int64][32]byte{}
	var next int64
	files, err := n.segments(topic, partition)
	for _, f := range files {
		if err = eachBatch(f, func(b record.Batch) error {
			out[b.BaseOffset()] = sha256.Sum256(b)
			next = b.NextOffset()
			return nil
		}); err != nil {
			break
		}
	}
	return out, next, err
}

// segments lists the segment files of a replica in order; the active one is the last.
func (n *Node) segments(topic string, partition int32) ([]string, error) {
	dirs, err := filepath.Glob(filepath.Join(n.Dir, "topics", fmt.Sprintf("%s-%d-*", topic, partition)))
	if err != nil {
		return nil, err
	}
	var live []string
	for _, d := range dirs {
		if !strings.Contains(d, ".deleted") {
			live = append(live, d)
		}
	}
	if len(live) != 1 {
		return nil, fmt.Errorf("broker %d: %d folders of %s/%d: %v", n.ID, len(live), topic, partition, live)
	}
	files, err := filepath.Glob(filepath.Join(live[0], "*.log"))
	sort.Strings(files)
	return files, err
}

// eachBatch calls f for each record batch in a segment file, and skips other frames.
func eachBatch(file string, f func(record.Batch) error) error {
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for len(b) >= 17 {
		size := 12 + int(int32(binary.BigEndian.Uint32(b[8:])))
		if size <= 12 || size > len(b) {
			break // preallocated zeros
		}
		if b[16] == 2 {
			if err := f(record.Batch(b[:size])); err != nil {
				return err
			}
		}
		b = b[size:]
	}
	return nil
}

// ClosedSegments returns the total size and the number of a replica's closed segments. The broker may be running.
func (n *Node) ClosedSegments(topic string, partition int32) (bytes int64, files int, err error) {
	names, err := n.segments(topic, partition)
	for _, f := range names[:max(len(names), 1)-1] {
		fi, serr := os.Stat(f)
		if serr != nil {
			continue // compaction has merged this segment in the meantime
		}
		bytes += fi.Size()
		files++
	}
	return bytes, files, err
}

// LastRecord is the latest record of a key.
type LastRecord struct {
	Offset int64
	Value  string
}

// Keys returns the latest record of each key that is not deleted, from the segment files of a stopped broker. The topic
// must not have transactions. All replicas of a compacted topic give the same result, however far each has compacted.
func (n *Node) Keys(topic string, partition int32) (last map[string]LastRecord, next int64, err error) {
	last = map[string]LastRecord{}
	files, err := n.segments(topic, partition)
	if err != nil {
		return nil, 0, err
	}
	for _, f := range files {
		err := eachBatch(f, func(b record.Batch) error {
			if b.BaseOffset() < next {
				return fmt.Errorf("broker %d: %s: offset %d after %d", n.ID, f, b.BaseOffset(), next-1)
			}
			next = b.NextOffset()
			if _, err := record.Check(b); err != nil {
				return fmt.Errorf("broker %d: %s: batch at %d: %w", n.ID, f, b.BaseOffset(), err)
			}
			return record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
				if last[string(r.Key)] = (LastRecord{r.Offset, string(r.Value)}); r.Value == nil {
					delete(last, string(r.Key))
				}
				return true
			})
		})
		if err != nil {
			return nil, 0, err
		}
	}
	return last, next, nil
}

// Records counts the records and the tombstones in the segment files of a stopped broker, and returns the next offset.
func (n *Node) Records(topic string, partition int32) (records, tombstones int, next int64, err error) {
	files, err := n.segments(topic, partition)
	for _, f := range files {
		err = errors.Join(err, eachBatch(f, func(b record.Batch) error {
			next = b.NextOffset()
			if b.Control() {
				return nil
			}
			return record.ForEach(b, record.Limits{}, func(r *record.Record) bool {
				if records++; r.Value == nil {
					tombstones++
				}
				return true
			})
		}))
	}
	return records, tombstones, next, err
}

// CompareReplicas compares a partition's replicas on stopped brokers, batch by batch, up to limit (a high watermark).
func (c *Cluster) CompareReplicas(topic string, partition int32, limit int64) error {
	var want map[int64][32]byte
	var wantNode int
	for _, n := range c.Nodes {
		got, next, err := n.Batches(topic, partition)
		if err != nil {
			return err
		}
		if next < limit {
			return fmt.Errorf("broker %d holds %s/%d up to %d, not up to %d", n.ID, topic, partition, next, limit)
		}
		for base := range got {
			if base >= limit {
				delete(got, base)
			}
		}
		if want == nil {
			want, wantNode = got, n.ID
			continue
		}
		if len(got) != len(want) {
			return fmt.Errorf("%s/%d: broker %d has %d batches below %d, broker %d has %d", topic, partition, n.ID, len(got), limit, wantNode, len(want))
		}
		for base, sum := range want {
			if g, ok := got[base]; !ok || !bytes.Equal(g[:], sum[:]) {
				return fmt.Errorf("%s/%d: batch at %d differs between brokers %d and %d", topic, partition, base, wantNode, n.ID)
			}
		}
	}
	return nil
}
