package kafka

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

// Tools such as kminion show the newest release of Kafka whose APIs the broker advertises without a gap.
func TestToolsGuessARecentVersion(t *testing.T) {
	t.Parallel()
	_, addr := groupServer(t, nil)
	resp := dialRaw(t, addr).ask(kmsg.NewPtrApiVersionsRequest(), 2).(*kmsg.ApiVersionsResponse)
	guess := kversion.FromApiVersionsResponse(resp).VersionGuess()
	if !strings.Contains(guess, "v3.9") && !strings.Contains(guess, "v4.") {
		t.Errorf("the version is guessed as %q", guess)
	}
}

func TestDelegationTokensAreDisabled(t *testing.T) {
	for principal, want := range map[string]int16{
		auth.Anonymous: protocol.DelegationTokenRequestNotAllowed, "User:alice": protocol.DelegationTokenAuthDisabled,
	} {
		for key := protocol.CreateDelegationToken; key <= protocol.DescribeDelegationToken; key++ {
			r := &requestContext{identity: auth.Identity{Principal: principal}}
			resp, err := handlers[key].handle(nil, r, kmsg.RequestForKey(key))
			testkit.Must(t, err)
			if codes, _ := told(reflect.ValueOf(resp)); !slices.Equal(codes, []int16{want}) {
				t.Errorf("%s: %+v", principal, resp)
			}
		}
	}
}

func TestAlterReplicaLogDirs(t *testing.T) {
	dir, n := t.TempDir(), newMetaNode(1, 2)
	n.put(t, meta.CreateTopic{ID: meta.TopicID{1}, Name: "t", Partitions: [][]int32{{1}, {2}, {1}}})
	s := adminServer(t, n, map[string]string{"log.dirs": dir})
	type topics = []kmsg.AlterReplicaLogDirsRequestDirTopic
	req := &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{
		{Dir: dir, Topics: topics{
			{Topic: "t", Partitions: []int32{0, 1, 2, -1}}, {Topic: "u", Partitions: []int32{0}},
		}},
		{Dir: dir + "2", Topics: topics{{Topic: "t", Partitions: []int32{2}}}},
	}}
	unknown := protocol.UnknownTopicOrPartition
	want := []int16{0, protocol.ReplicaNotAvailable, protocol.LogDirNotFound, unknown, unknown}
	for version := int16(1); version <= 2; version++ {
		resp := call[*kmsg.AlterReplicaLogDirsResponse](t, s, req, version)
		codes, names := told(reflect.ValueOf(resp))
		if !slices.Equal(codes, want) || !slices.Equal(names, []string{"t", "u"}) {
			t.Errorf("version %d: %+v", version, resp)
		}
	}
}
