package mirror_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestCheckNamesOldFormatsAndWideACLs(t *testing.T) {
	t.Parallel()
	src, b := startFake(t, nil, kfake.NumBrokers(1), kfake.SeedTopics(1, "fresh", "legacy")), startBroker(t)
	src.produce("fresh", "a")
	src.produce("legacy", "a")
	b.createTopic("payroll", 1, nil)
	legacy := src.TopicInfo("legacy").TopicID
	// Like Kafka with large batches, the source returns records only for the first partition.
	src.ControlKey(kmsg.Fetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		src.KeepControl()
		id, data := r.(*kmsg.FetchRequest).Topics[0].TopicID, make([]byte, 40)
		if id != legacy {
			data[16] = 2
		}
		resp := r.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{
			{TopicID: id, Partitions: []kmsg.FetchResponseTopicPartition{{RecordBatches: data}}},
		}
		return resp, nil, true
	})
	src.ControlKey(kmsg.DescribeACLs.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		src.KeepControl()
		resp := r.ResponseKind().(*kmsg.DescribeACLsResponse)
		for resource, kind := range map[string]kmsg.ACLResourceType{
			"*": kmsg.ACLResourceTypeTopic, "pay": kmsg.ACLResourceTypeTopic,
			"kafka-cluster": kmsg.ACLResourceTypeCluster,
		} {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kind, ResourceName: resource, ACLs: []kmsg.DescribeACLsResponseResourceACL{{
					Principal: "User:*", Host: "*", Operation: kmsg.ACLOperationAll,
					PermissionType: kmsg.ACLPermissionTypeAllow,
				}},
			})
		}
		return resp, nil, true
	})
	request := api.MirrorCheckRequest{Settings: map[string]string{config.MirrorBootstrap: src.address}}
	check, err := b.api.CheckMirror(t.Context(), request)
	testkit.Must(t, err)
	if found := fmt.Sprint(check.Findings); !strings.Contains(found, "apply to more than the mirror's topics") {
		t.Errorf("the check has found %s, want the ACLs that need consent", found)
	}
	request.Settings[config.MirrorACLInclude] = ".*"
	check, err = b.api.CheckMirror(t.Context(), request)
	testkit.Must(t, err)
	found := fmt.Sprint(check.Findings)
	for text, want := range map[string]int{
		"cannot be copied: legacy.": 1, "(covers payroll)": 1, "this cluster itself": 1, "was not checked": 0,
	} {
		if strings.Count(found, text) != want {
			t.Errorf("want %q %d times in %s", text, want, found)
		}
	}

	testkit.Must(t, b.tryCreate(src.address, config.MirrorTopicsInclude, "legacy"))
	b.await("the stop", func(m *api.Mirror) bool { return m.Stopped == 1 })
	testkit.Must(t, equal(b.differences(), "1 []"))
}
