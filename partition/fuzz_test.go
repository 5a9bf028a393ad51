package partition

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/segment"
)

// sealed replaces the last four bytes of b with the CRC of the others, so that fuzzing gets past the checksum.
func sealed(b []byte) []byte {
	if len(b) < 4 {
		return b
	}
	n := len(b) - 4
	return binary.BigEndian.AppendUint32(append([]byte(nil), b[:n]...), crc32.Checksum(b[:n], castagnoli))
}

func testConfiguration() []byte {
	return raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "1/1", Address: "1/1"}}})
}

// An accepted checkpoint survives encoding and decoding, and can be passed to Raft.
func FuzzDecodeCheckpoint(f *testing.F) {
	open := newProducer()
	open.enter(2)
	open.txnFirst = 4
	f.Add((&checkpoint{
		index: 3, conf: testConfiguration(), producers: map[int64]*producer{1: open},
		txns: txnState{floor: 1, aborted: []abortedTxn{{5, 1, 2, 3}, {6, 0, 3, 4}}},
	}).encode())
	f.Add(checkpointV1())
	f.Add((&checkpoint{index: 3, conf: []byte("x"), machine: []byte("m")}).encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, sealed(b)} {
			c, err := decodeCheckpoint(b)
			if err != nil {
				continue
			}
			c.meta("id", int64(len(b)))
			again, err := decodeCheckpoint(c.encode())
			if err != nil || again.index != c.index || again.term != c.term || again.next != c.next || len(again.producers) != len(c.producers) ||
				!slices.Equal(again.txns.open, c.txns.open) || !slices.Equal(again.txns.aborted, c.txns.aborted) || again.txns.floor != c.txns.floor {
				t.Fatalf("%+v became %+v: %v", c, again, err)
			}
		}
	})
}

// checkpointV1 is a checkpoint as it was written before there were transactions: producer 9 with two batches.
func checkpointV1() []byte {
	b := append([]byte("BALSACKP"), 0, 0, 0, 1)
	for _, v := range []uint64{7, 2, 5, 1, 1} { // index, term, next, log start, configuration index
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = appendBytes(b, testConfiguration())
	b = binary.BigEndian.AppendUint32(b, 1)
	b = binary.BigEndian.AppendUint64(b, 9)
	b = append(b, 0, 3, 2)
	for i := range uint32(2) {
		b = binary.BigEndian.AppendUint32(b, i)
		b = binary.BigEndian.AppendUint32(b, i)
		b = binary.BigEndian.AppendUint64(b, uint64(i)+3)
		b = binary.BigEndian.AppendUint64(b, 1<<64-1)
	}
	b = appendBytes(b, []byte("machine"))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func TestCheckpointVersion1(t *testing.T) {
	c, err := decodeCheckpoint(checkpointV1())
	if err != nil {
		t.Fatal(err)
	}
	p := c.producers[9]
	if c.index != 7 || c.next != 5 || string(c.machine) != "machine" || p == nil || !p.known || p.epoch != 3 || p.n != 2 ||
		p.batches[1].offset != 4 || p.txnFirst != -1 || p.coordinator != -1 || len(c.txns.open)+len(c.txns.aborted) != 0 {
		t.Fatalf("%+v, producer %+v", c, p)
	}
	if again, err := decodeCheckpoint(c.encode()); err != nil || again.producers[9].batches != p.batches {
		t.Fatalf("%+v, %v", again, err)
	}
}

// Any bytes are either a valid mark or none, and a mark written over them is read back.
func FuzzMark(f *testing.F) {
	fsys := crashfs.New(1)
	m := &hwFile{fsys: fsys, dir: "/"}
	for i := range uint64(3) {
		testkit.Must(f, m.write(hwMark{index: i + 1, term: 2, durable: true}, true))
	}
	b, err := vfs.ReadFile(fsys, "/"+markName, 1<<20)
	testkit.Must(f, err)
	f.Add(b)
	f.Add(b[:markSize])
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, seal := range []bool{false, true} {
			b = append([]byte(nil), b...)
			for off := 0; seal && off+markSize <= len(b); off += markStride {
				copy(b[off:], sealed(b[off:off+markSize]))
			}
			fsys := crashfs.New(1)
			put(t, fsys, "/"+markName, b)
			m, err := openMark(fsys, "/")
			if err != nil || m.seq == 1<<64-1 {
				continue // a file too large; the last sequence number is one that is never reached
			}
			want := hwMark{index: 7, term: 3}
			testkit.Must(t, m.write(want, false))
			if m, err = openMark(fsys, "/"); err != nil || m.last != want {
				t.Fatalf("%+v, %v", m, err)
			}
		}
	})
}

func FuzzDecodeIdentity(f *testing.F) {
	f.Add(identity{partition: 3, self: Replica{1, 2}, emptyOK: true, voteFloor: 9}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, b := range [][]byte{b, sealed(b)} {
			i, ok := decodeIdentity(b)
			if !ok {
				continue
			}
			if again, ok := decodeIdentity(i.encode()); !ok || again != i {
				t.Fatalf("%+v became %+v", i, again)
			}
		}
	})
}

// A command is either rejected or applied safely: the log start advances at most to the end, and no producer expires
// whose transaction began after the leader decided.
func FuzzApplyCommand(f *testing.F) {
	f.Add(encodeLogStart(7))
	f.Add(encodeExpire([]int64{1, 2, 3}, 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		p := newPartition(Options{})
		p.state.next = 10
		for id := range int64(4) {
			p.producers.byID[id] = newProducer()
			p.producers.byID[id].enter(0)
		}
		p.producers.byID[2].inflight = []*proposal{{}}
		p.producers.byID[3].txnFirst = math.MaxInt64
		p.producers.txns.begin(3, math.MaxInt64)
		p.logStart.Store(3)
		_, _ = p.applyCommand(b, math.MaxInt64)
		left := p.producers.byID
		if s := p.logStart.Load(); s < 3 || s > 10 || left[2] == nil || left[3] == nil || !left[3].known {
			t.Fatalf("log start %d, %d producers", s, len(p.producers.byID))
		}
		_, _, _ = parseExt(b)
		_, _ = ParseReplica(string(b))
	})
}

func put(t testing.TB, fsys vfs.FS, name string, b []byte) {
	t.Helper()
	f, err := fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	testkit.Must(t, err)
	_, err = f.WriteAt(b, 0)
	testkit.Must(t, err)
	testkit.Must(t, f.Sync())
	testkit.Must(t, f.Close())
}

// A valid log with arbitrary auxiliary files opens with all its entries, fails to open, or is emptied by a valid wipe
// file.
func FuzzOpen(f *testing.F) {
	const dir = "/p"
	self := Replica{Node: 1, ID: 1}
	options := func(fsys vfs.FS) Options {
		votes := newVotes()
		_ = votes.SetUint64([]byte(keyCurrentTerm), 2)
		return Options{
			FS: fsys, Dir: dir, Self: self, Votes: votes, Sync: segment.NewSyncer(1), BootID: "b",
			Config: func() config.Topic { return testTopic() },
		}
	}
	id := identity{self: self}
	c := checkpoint{index: 3, term: 2, next: 1, confIndex: 1, conf: testConfiguration()}
	m := hwMark{index: 4, term: 2, durable: true}
	build := func(t testing.TB) *crashfs.FS {
		fsys := crashfs.New(1)
		testkit.Must(t, vfs.MakeDir(fsys, dir))
		testkit.Must(t, writeIdentity(fsys, dir, id))
		p := newPartition(options(fsys))
		p.marks.file = &hwFile{}
		l, err := segment.Open(p.integrity.segmentOptions(nil))
		testkit.Must(t, err)
		testkit.Must(t, l.Append([]segment.NewEntry{{Index: 1, Term: 1, Type: segment.Configuration, Data: c.conf}}))
		testkit.Must(t, l.Append([]segment.NewEntry{{Index: 2, Term: 2, Type: segment.Noop}}))
		for i := range uint64(3) {
			b := batch(1, -1, -1, -1, "v")
			testkit.Must(t, l.Append([]segment.NewEntry{{Index: i + 3, Term: 2, Type: segment.Batch, Data: b}}))
		}
		testkit.Must(t, l.Close())
		testkit.Must(t, (&hwFile{fsys: fsys, dir: dir}).write(m, true))
		return fsys
	}
	fsys := build(f)
	markBytes, err := vfs.ReadFile(fsys, filepath.Join(dir, markName), 1<<20)
	testkit.Must(f, err)
	f.Add(markBytes, id.encode(), []byte{}, c.encode(), []byte{})
	f.Add(markBytes, id.encode(), sealed(make([]byte, 12)), []byte{}, c.encode())
	f.Fuzz(func(t *testing.T, mark, id, wipe, ckpt, inst []byte) {
		for _, seal := range []func([]byte) []byte{func(b []byte) []byte { return b }, sealed} {
			fsys := build(t)
			for name, b := range map[string][]byte{
				filepath.Join(dir, markName): mark, filepath.Join(dir, identityName): id, filepath.Join(dir, wipeName): wipe,
				checkpointPath(dir, 3, checkpointSuffix): ckpt, checkpointPath(dir, 9, installSuffix): inst,
			} {
				if len(b) > 0 {
					put(t, fsys, name, seal(b))
				}
			}
			p := newPartition(options(fsys))
			err := p.open()
			if p.log == nil {
				continue
			}
			if last := p.log.LastIndex(); err == nil && last != 5 && len(wipe) == 0 && len(inst) == 0 {
				t.Fatalf("opened with entries up to %d", last)
			}
			_ = p.log.Close()
		}
	})
}
