package backup

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func exampleTable() table {
	return table{
		{Topic: meta.TopicID{1}, Partition: 2}: {
			Mark: 8, Last: 9, Term: 3, Base: 4, Compacted: 6, Losses: 1,
			Checkpoint: extent{"c/b", 10, 20, 0x01020304},
			Pieces:     []piece{{extent{"c/a", 10, 300, 0x05060708}, 2, 7}, {extent{"c/b", 30, 40, 0x090a0b0c}, 8, 9}},
		},
		{Topic: meta.TopicID{2}}: {Missing: "down"},
	}
}

func TestTableFormat(t *testing.T) {
	const want = "01" + "02" + "03632f61" + "03632f62" + "02" +
		"01000000000000000000000000000000" + "02" + "00" + "080903040601" + "14010a01020304" +
		"02" + "ac02000a05060708" + "0205" + "28011e090a0b0c" + "0801" + "00" +
		"02000000000000000000000000000000" + "00" + "04646f776e" + "000000000000" + "00" + "00" + "00"
	encoded := exampleTable().encode()
	if got := hex.EncodeToString(encoded); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	if decoded, err := decodeTable(encoded); err != nil || !reflect.DeepEqual(decoded, exampleTable()) {
		t.Errorf("%+v: %v", decoded, err)
	}
	for n := range encoded {
		if _, err := decodeTable(encoded[:n]); err == nil {
			t.Errorf("a table that is cut after %d bytes is accepted", n)
		}
	}
}

func TestLogsWithHolesAreRecognized(t *testing.T) {
	key := meta.PartitionKey{Topic: meta.TopicID{1}, Partition: 2}
	if !exampleTable()[key].whole() {
		t.Fatal("the example has a hole")
	}
	for name, damage := range map[string]func(*entry){
		"no checkpoint":     func(e *entry) { e.Checkpoint = extent{} },
		"no first piece":    func(e *entry) { e.Pieces = e.Pieces[1:] },
		"no last piece":     func(e *entry) { e.Pieces = e.Pieces[:1] },
		"overlapping piece": func(e *entry) { e.Pieces[1].First-- },
		"late mark":         func(e *entry) { e.Mark = e.Last + 1 },
	} {
		e := exampleTable()[key]
		if damage(e); e.whole() {
			t.Errorf("%s is not recognized", name)
		}
	}
}

func exampleManifest(t testing.TB) (*manifest, []byte) {
	d := document{extent{"c/pieces/a", 10, 1, 1}, 1, "00"}
	m := &manifest{ID: "id", Cluster: "c", Time: time.UnixMilli(1).UTC(), Image: d, Table: d, Committing: []int64{7}}
	encoded, err := m.encode()
	testkit.Must(t, err)
	return m, encoded
}

func TestEveryFlipInAManifestIsFound(t *testing.T) {
	m, encoded := exampleManifest(t)
	if decoded, err := decodeManifest(encoded); err != nil || !reflect.DeepEqual(decoded, m) {
		t.Fatalf("%+v: %v", decoded, err)
	}
	for bit := range 8 * len(encoded) {
		flipped := bytes.Clone(encoded)
		flipped[bit/8] ^= 1 << (bit % 8)
		if _, err := decodeManifest(flipped); err == nil {
			t.Fatalf("a flip of bit %d is not found", bit)
		}
	}
	newer := bytes.Replace(encoded, []byte("balsa-backup 1"), []byte("balsa-backup 2"), 1)
	if _, err := decodeManifest(newer); !errors.Is(err, errTooNew) {
		t.Errorf("a newer format gives %v", err)
	}
}

func TestIDsSortByTime(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for range 1100 {
		earlier := newID(at)
		at = at.Add(time.Millisecond)
		if made, ok := timeOf(newID(at)); earlier >= newID(at) || !ok || !made.Equal(at.Truncate(time.Second)) {
			t.Fatalf("%s is followed by %s", earlier, newID(at))
		}
	}
}

// Decoding never panics, and a table that decodes survives encoding.
func FuzzFormats(f *testing.F) {
	_, encoded := exampleManifest(f)
	f.Add(encoded)
	f.Add(exampleTable().encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		_, _ = decodeManifest(b)
		decoded, err := decodeTable(b)
		if err != nil {
			return
		}
		if again, err := decodeTable(decoded.encode()); err != nil || !reflect.DeepEqual(again, decoded) {
			t.Errorf("%+v becomes %+v: %v", decoded, again, err)
		}
	})
}
