package gossip

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// Tag names are short, because Serf allows 512 bytes for all tags.
const (
	tagNode        = "id"
	tagIncarnation = "inc"
	tagRun         = "run"
	tagCluster     = "addr"
	tagGossip      = "gsp"
	tagRack        = "rack"
	tagVersion     = "ver"
	tagClusterID   = "cid"
	tagExpect      = "exp"
	tagState       = "st"
	tagGeneration  = "gen"
	tagSecurity    = "sec"
	tagCachedName  = "dns"
)

// Member is one process of one broker, as gossip sees it.
type Member struct {
	Node        int32
	Incarnation uint64
	Run         uint64 // the process's start time in Unix milliseconds
	ClusterAddr string
	GossipAddr  string
	Rack        string
	Version     string
	ClusterID   string
	Expect      int    // --bootstrap-expect
	HasState    bool   // has controller state, so will never bootstrap
	Generation  uint8  // the generation of the broker's member of the controller group
	Security    string // balsa.cluster.security; empty for plaintext and older versions
	CachedName  bool   // the broker allows for DNS caches; only 496b4d79 reads it
	Alive       bool
	Left        bool // the process has left on purpose
}

func (m Member) name() string { return fmt.Sprintf("%d.%x.%x", m.Node, m.Incarnation, m.Run) }

func (m Member) encodeTags() map[string]string {
	t := map[string]string{
		tagNode:        strconv.Itoa(int(m.Node)),
		tagIncarnation: strconv.FormatUint(m.Incarnation, 16),
		tagRun:         strconv.FormatUint(m.Run, 16),
		tagCluster:     m.ClusterAddr,
		tagGossip:      m.GossipAddr,
		tagVersion:     m.Version,
	}
	if m.Rack != "" {
		t[tagRack] = m.Rack
	}
	if m.ClusterID != "" {
		t[tagClusterID] = m.ClusterID
	}
	if m.Expect > 0 {
		t[tagExpect] = strconv.Itoa(m.Expect)
	}
	if m.HasState {
		t[tagState] = "1"
	}
	if m.Generation > 0 {
		t[tagGeneration] = strconv.Itoa(int(m.Generation))
	}
	if m.Security != "" {
		t[tagSecurity] = m.Security
	}
	if m.CachedName {
		t[tagCachedName] = "1"
	}
	return t
}

func decodeMember(t map[string]string) (Member, error) {
	id, err := strconv.ParseInt(t[tagNode], 10, 32)
	if err != nil {
		return Member{}, errors.New("not a Balsa broker")
	}
	inc, err1 := strconv.ParseUint(t[tagIncarnation], 16, 64)
	run, err2 := strconv.ParseUint(t[tagRun], 16, 64)
	if err1 != nil || err2 != nil {
		return Member{}, errors.New("not a Balsa broker")
	}
	expect, _ := strconv.Atoi(t[tagExpect])
	generation, _ := strconv.ParseUint(t[tagGeneration], 10, 8)
	return Member{
		Node: int32(id), Incarnation: inc, Generation: uint8(generation), Run: run, ClusterAddr: t[tagCluster], GossipAddr: t[tagGossip], Rack: t[tagRack],
		Version: t[tagVersion], ClusterID: t[tagClusterID], Expect: expect, HasState: t[tagState] != "", Security: t[tagSecurity],
		CachedName: t[tagCachedName] != "",
	}, nil
}

var metaHandle codec.MsgpackHandle // shared, because a new handle is expensive

// decodeMeta reads Serf's tags from a memberlist node: a magic byte and a msgpack map.
func decodeMeta(meta []byte) map[string]string {
	tags := make(map[string]string)
	if len(meta) > 1 && meta[0] == 255 {
		_ = codec.NewDecoderBytes(meta[1:], &metaHandle).Decode(&tags)
	}
	return tags
}

func tagsSize(tags map[string]string) int {
	n := 4
	for k, v := range tags {
		n += len(k) + len(v) + 4
	}
	return n
}

func newer(a, b Member) bool {
	if a.Alive != b.Alive {
		return a.Alive
	}
	return a.Run > b.Run
}

func NewRun() uint64 { return uint64(time.Now().UnixMilli()) }
