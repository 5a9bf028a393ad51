package controller

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/cluster/meta"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// maxImage bounds a snapshot that is read back.
const maxImage = 1 << 30

// encodeEntry encodes a command as an entry of the controller's log:
//
//	+---------------------------------+--------------------------+
//	| CRC-32C of the command, 4 bytes | meta.EncodeCommand(c)    |
//	+---------------------------------+--------------------------+
func encodeEntry(c meta.Command) []byte {
	cmd := meta.EncodeCommand(c)
	b := make([]byte, 4, 4+len(cmd))
	binary.BigEndian.PutUint32(b, crc32.Checksum(cmd, castagnoli))
	return append(b, cmd...)
}

func decodeEntry(b []byte) (meta.Command, error) {
	if len(b) < 4 || crc32.Checksum(b[4:], castagnoli) != binary.BigEndian.Uint32(b) {
		return nil, fmt.Errorf("%w: an entry has a bad CRC", meta.ErrCorrupt)
	}
	return meta.DecodeCommand(b[4:])
}

// applied is the result of applying one command.
type applied struct {
	result any
	err    error
}

// fsm applies the log to the image. Raft calls it from one goroutine.
type fsm struct{ c *Controller }

func (f fsm) Apply(l *raft.Log) any { return f.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch applies all commands and publishes one image. An entry that cannot be decoded stops the member, because
// skipping the entry would make this member's image diverge permanently.
func (f fsm) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	indexes := make([]uint64, 0, len(logs))
	commands := make([]meta.Command, 0, len(logs))
	at := make([]int, 0, len(logs))
	for i, l := range logs {
		if l.Type != raft.LogCommand {
			continue
		}
		c, err := decodeEntry(l.Data)
		if err != nil {
			f.c.fail(fmt.Errorf("entry %d of the controller's log: %w", l.Index, err))
		}
		if f.c.failed() != nil {
			answers[i] = applied{err: f.c.failed()}
			continue
		}
		f.c.deleted.note(c)
		indexes, commands, at = append(indexes, l.Index), append(commands, c), append(at, i)
	}
	if len(commands) == 0 {
		return answers
	}
	img := meta.Batch(f.c.Image(), indexes, commands, func(i int, result any, err error) {
		answers[at[i]] = applied{result: result, err: err}
	})
	last := logs[len(logs)-1]
	f.c.commits.newest.Store(&entryID{last.Index, last.Term})
	f.c.publish(img)
	return answers
}

// Snapshot needs no copy: images never change.
func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.c.failed(); err != nil {
		return nil, err
	}
	return snapshot{f.c.Image()}, nil
}

// Restore replaces the image with a snapshot. If that fails, it stops the member; snapshots.Open explains why.
func (f fsm) Restore(r io.ReadCloser) error {
	img, err := readImage(r)
	if err != nil {
		f.c.fail(err)
		return err
	}
	f.c.publish(img)
	return nil
}

// readImage reads a snapshot's image, and closes it.
func readImage(r io.ReadCloser) (*meta.Image, error) {
	defer func() { _ = r.Close() }()
	return meta.ReadImage(r, maxImage)
}

type snapshot struct{ img *meta.Image }

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := meta.WriteImage(sink, s.img); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (s snapshot) Release() {}
