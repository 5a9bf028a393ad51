package gossip

import (
	"maps"
	"testing"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/balsa-broker/balsa/cluster/datadir"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// FuzzMember: the tags of a gossip member, which any machine of the network may send.
func FuzzMember(f *testing.F) {
	tags := Member{Node: 3, Incarnation: 4, Run: 5, ClusterID: "c", Expect: 3, HasState: true}.encodeTags()
	var b []byte
	if err := codec.NewEncoderBytes(&b, &codec.MsgpackHandle{}).Encode(tags); err != nil {
		f.Fatal(err)
	}
	f.Add(append([]byte{255}, b...))
	f.Add([]byte{255, 0xdf, 0xff, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMember(decodeMeta(b))
		if err != nil {
			return
		}
		again, err := decodeMember(m.encodeTags())
		if m.Expect = max(m.Expect, 0); err != nil || again != m {
			t.Fatalf("%+v became %+v: %v", m, again, err)
		}
	})
}

// FuzzHints feeds any bytes to LoadHints as the file of remembered peers. A damaged file holds no hints and stops nothing.
func FuzzHints(f *testing.F) {
	f.Add([]byte(`{"3":{}}`))
	f.Add([]byte(`null`))
	f.Fuzz(func(t *testing.T, b []byte) {
		fsys := crashfs.New(1)
		if err := vfs.WriteFile(fsys, "/", "/"+datadir.PeersFile, b); err != nil {
			t.Fatal(err)
		}
		hints := LoadHints(fsys, "/")
		if err := SaveHints(fsys, "/", hints); err != nil {
			t.Fatal(err)
		}
		if again := LoadHints(fsys, "/"); !maps.Equal(again, hints) {
			t.Fatalf("%v became %v", hints, again)
		}
	})
}
