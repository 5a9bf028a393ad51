package votes

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// The file is small, so that damage hits data in use.
var noReserve = Options{ReserveBytes: -1}

// contents are all that a store says.
func contents(s *Store) map[string]string {
	out := map[string]string{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, r := range s.replicas {
		for k, v := range r.values {
			out[fmt.Sprint(id, k)] = string(v)
		}
	}
	return out
}

// vote has a replica vote, as Raft does.
func vote(t testing.TB, s *Store, id, term uint64, cand string) {
	t.Helper()
	r := s.Replica(id)
	for _, err := range []error{
		r.SetUint64([]byte(keyCurrentTerm), term), r.SetUint64([]byte(keyLastVoteTerm), term), r.Set([]byte(keyLastVoteCand), []byte(cand)),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
}

// votedFile is the file of a store of n replicas, which was opened again, and what it holds.
func votedFile(t testing.TB, n uint64) (file []byte, holds map[string]string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "votes")
	for term := range uint64(2) {
		s, err := Open(path, noReserve)
		if err != nil {
			t.Fatal(err)
		}
		for id := range n {
			vote(t, s, id+1, term+1, "1/4")
		}
		holds = contents(s)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	return readUsed(t, path), holds
}

// readUsed is the file without the zeros at its end.
func readUsed(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	n := (len(bytes.TrimRight(b, "\x00")) + page - 1) / page * page
	return b[:n]
}

func reopen(t testing.TB, path string, file []byte) (*Store, error) {
	t.Helper()
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	return Open(path, noReserve)
}

// FuzzOpen changes arbitrary bytes of a valid votes file and truncates it. With sealed, the meta pages get valid
// checksums. Nothing panics, and a file that opens can be written. Without sealing, the file either opens with exactly
// its old contents or is reported as damaged.
func FuzzOpen(f *testing.F) {
	file, holds := votedFile(f, 30)
	page := os.Getpagesize()
	f.Add([]byte{0, 16, 3, 1}, uint16(0), false)
	f.Add([]byte{0, 0, 32, 1}, uint16(0), true)
	f.Add([]byte{}, uint16(5000), false)
	f.Add([]byte{0, 0, 56, 3, 0, 64, 10, 2}, uint16(0), true)
	path := filepath.Join(f.TempDir(), "votes")
	f.Fuzz(func(t *testing.T, edits []byte, cut uint16, seal bool) {
		b := bytes.Clone(file[:max(0, len(file)-int(cut))])
		for ; len(edits) >= 4 && len(b) > 0; edits = edits[4:] {
			b[int(binary.BigEndian.Uint32(edits)>>8)%len(b)] ^= edits[3]
		}
		for at := pageHead; seal && at+metaHead <= min(len(b), 2*page); at += page {
			h := fnv.New64a()
			_, _ = h.Write(b[at : at+metaHead-8])
			binary.NativeEndian.PutUint64(b[at+metaHead-8:], h.Sum64())
		}
		s, err := reopen(t, path, b)
		if err != nil {
			if !errors.Is(err, ErrDamaged) {
				t.Fatal(err)
			}
			return
		}
		if !seal && !maps.Equal(contents(s), holds) {
			t.Fatal("a changed file says something else")
		}
		for id := range uint64(40) {
			vote(t, s, 1<<40+id, 9, "1/4")
		}
		if err := s.Delete(3); err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// FuzzCheck verifies that the check terminates for any file.
func FuzzCheck(f *testing.F) {
	file, _ := votedFile(f, 3)
	f.Add(file)
	f.Add(file[:100])
	f.Fuzz(func(_ *testing.T, b []byte) { _ = checkFile(bytes.NewReader(b), []string{"votes"}) })
}

// A flipped bit anywhere is damage, or changes nothing that is said: also in the newest meta page, for which bbolt would
// fall back to the one before, and forget a vote.
func TestFlippedBits(t *testing.T) {
	file, holds := votedFile(t, 60)
	path := filepath.Join(t.TempDir(), "votes")
	step := 97
	if os.Getenv("BALSA_CRASH") != "" {
		step = 1
	} else if testing.Short() {
		step = 997
	}
	damaged := 0
	for pos := 0; pos < len(file); pos += step {
		if file[pos] == 0 && step > 1 && pos%4 > 0 && pos > 3*os.Getpagesize() {
			continue
		}
		b := bytes.Clone(file)
		b[pos] ^= 1 << (pos % 8)
		s, err := reopen(t, path, b)
		if errors.Is(err, ErrDamaged) {
			damaged++
			continue
		}
		testkit.Must(t, err)
		if !maps.Equal(contents(s), holds) {
			t.Fatalf("byte %d flipped: the file says something else", pos)
		}
		testkit.Must(t, s.Close())
	}
	if damaged == 0 {
		t.Fatal("no flip was noticed")
	}
	for _, pos := range []int{16, 16 + 48, os.Getpagesize() + 16 + 48, 16 + 60, os.Getpagesize() + 16 + 60} { // the two meta pages
		b := bytes.Clone(file)
		b[pos] ^= 4
		if s, err := reopen(t, path, b); !errors.Is(err, ErrDamaged) {
			_ = s.Close()
			t.Fatalf("meta page: byte %d flipped: %v", pos, err)
		}
	}
}

// A power loss during a transaction (safety rules 2 and 8). Whichever sectors of its pages reached the disk, the file
// opens with the votes from before or after it. If the disk reordered the two syncs, the file may be damaged, but never
// holds a mixture.
func TestTornTransaction(t *testing.T) {
	const sector = 512
	rounds := 60
	if os.Getenv("BALSA_CRASH") != "" {
		rounds = 2_000
	} else if testing.Short() {
		rounds = 15
	}
	path, crashed := filepath.Join(t.TempDir(), "votes"), filepath.Join(t.TempDir(), "votes")
	var s *Store
	var older []map[string]string // the contents before each transaction
	o := noReserve
	o.OnStore = func() { older = append(older, contents(s)) }
	s = open(t, path, o)
	for id := range uint64(40) {
		vote(t, s, id+1, 1, "1/4")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	page := os.Getpagesize()
	seen := map[string]int{}
	for round := 0; round < rounds || len(seen) < 3 && round < 1_000; round++ { // which pages bbolt takes differs from run to run
		before, old := readUsed(t, path), contents(s)
		id, term := uint64(round%40+1), uint64(round+2)
		testkit.Must(t, s.Replica(id).SetUint64([]byte(keyCurrentTerm), term))
		if round%2 == 0 { // one transaction with the vote: the two keys go together
			before, old = readUsed(t, path), contents(s)
			testkit.Must(t, s.Replica(id).SetUint64([]byte(keyLastVoteTerm), term))
			testkit.Must(t, s.Replica(id).Set([]byte(keyLastVoteCand), fmt.Append(nil, "2/", round)))
		}
		after, now := readUsed(t, path), contents(s)
		size := max(len(before), len(after))
		before, after = append(before, make([]byte, size-len(before))...), append(after, make([]byte, size-len(after))...)

		lying := round%3 == 2
		torn := bytes.Clone(before)
		meta, whole := false, true
		for at := 0; at < size; at += sector {
			if bytes.Equal(before[at:at+sector], after[at:at+sector]) {
				continue
			}
			isMeta := at < 2*page
			if isMeta && (lying || whole) && rng.IntN(2) == 0 || !isMeta && (round%5 == 0 || rng.IntN(4) > 0) {
				copy(torn[at:], after[at:at+sector])
				meta = meta || isMeta
			} else if !isMeta {
				whole = false
			}
		}
		if meta && !whole && !lying { // the second sync follows the first
			copy(torn[:2*page], before[:2*page])
			meta = false
		}
		got, err := reopen(t, crashed, torn)
		switch {
		case lying && meta && errors.Is(err, ErrDamaged):
			seen["damaged"]++
			continue
		case err != nil:
			t.Fatalf("round %d: %v", round, err)
		}
		switch c := contents(got); {
		case maps.Equal(c, old) && !(meta && whole):
			seen["old"]++
		case maps.Equal(c, now) && meta:
			seen["new"]++
		case lying && meta && slices.ContainsFunc(older, func(o map[string]string) bool { return maps.Equal(c, o) }):
			// Such a disk may lose whole transactions. The checksum detects a torn transaction of a few sectors, unless
			// only the sector with the checksum's end is new.
		default:
			t.Fatalf("round %d (lying %t, meta %t, whole %t): the votes are\n%q, but were\n%q and became\n%q",
				round, lying, meta, whole, c, old, now)
		}
		testkit.Must(t, got.Close())
	}
	if len(seen) != 3 {
		t.Fatalf("not every outcome was met: %v", seen)
	}
}

// A stale page can hold older terms of two replicas. Their FNV hashes then differ by small multiples of one prime,
// which cancel in a sum about once in a hundred times.
func TestTermsWhoseHashesCancelAreDamage(t *testing.T) {
	file, _ := votedFile(t, 2)
	entry := func(id, term uint64) (key, value []byte) {
		return append(binary.BigEndian.AppendUint64(nil, id), keyCurrentTerm...),
			binary.BigEndian.AppendUint64(nil, term)
	}
	sum := func(first, second uint64) uint64 { return hash(entry(1, first)) + hash(entry(2, second)) }

	tried := 0
	for first := range uint64(8) {
		for second := range uint64(8) {
			if first == 2 || sum(first, second) != sum(2, 2) {
				continue
			}
			changed := bytes.ReplaceAll(file, slices.Concat(entry(1, 2)), slices.Concat(entry(1, first)))
			changed = bytes.ReplaceAll(changed, slices.Concat(entry(2, 2)), slices.Concat(entry(2, second)))
			s, err := reopen(t, filepath.Join(t.TempDir(), "votes"), changed)
			if !errors.Is(err, ErrDamaged) {
				_ = s.Close()
				t.Fatalf("the terms 2 and 2 became %d and %d, and Open returned %v instead of ErrDamaged",
					first, second, err)
			}
			tried++
		}
	}
	if tried == 0 {
		t.Fatal("no pair of terms has the same sum of hashes")
	}
}

// After a downgrade, a release that does not know the digest changes the votes and leaves the digest as it is.
func TestFileOpensAfterAReleaseWithoutTheDigest(t *testing.T) {
	file, holds := votedFile(t, 2)
	path := filepath.Join(t.TempDir(), "votes")
	testkit.Must(t, os.WriteFile(path, file, 0o600))

	// Do what such a release does: check the sum over all other keys, change a vote, and write the new sum.
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoFreelistSync: true})
	testkit.Must(t, err)
	testkit.Must(t, db.Update(func(tx *bolt.Tx) error {
		b := tx.Bucket(bucketName)
		sum := func(txID int) []byte {
			total := uint64(0)
			c := b.Cursor()
			for k, v := c.First(); k != nil; k, v = c.Next() {
				if !bytes.Equal(k, sumKey) {
					total += hash(k, v)
				}
			}
			return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, total), uint64(txID))
		}
		if got, want := b.Get(sumKey), sum(tx.ID()-1); !bytes.Equal(got, want) {
			t.Errorf("the file has the sum %x, but an older release expects %x", got, want)
		}
		testkit.Must(t, b.Put(append(binary.BigEndian.AppendUint64(nil, 1), keyLastVoteCand...), []byte("2/5")))
		return b.Put(sumKey, sum(tx.ID()))
	}))
	testkit.Must(t, db.Close())

	holds[fmt.Sprint(uint64(1), keyLastVoteCand)] = "2/5"
	for range 2 {
		s := open(t, path, noReserve)
		if got := contents(s); !maps.Equal(got, holds) {
			t.Fatalf("the votes are %q instead of %q", got, holds)
		}
		testkit.Must(t, s.Close())
	}
}
