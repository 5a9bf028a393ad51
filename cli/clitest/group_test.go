package clitest

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/records"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/internal/testkit"
)

func TestGroupCommands(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	c.must("topic create orders -p 2")
	c.produce("orders", 0, 5)
	c.produce("orders", 1, 3)
	c.must("topic describe orders", "SIZE", "size of the leaders' logs")

	if out := c.must("consume orders --group billing"); strings.Count(out, "\n") != 8 {
		t.Errorf("not all 8 records:\n%s", out)
	}
	if out := c.must("consume orders --group next --group-protocol consumer"); strings.Count(out, "\n") != 8 {
		t.Errorf("not all 8 records by KIP-848:\n%s", out)
	}
	if out := c.must("consume orders --group third --from @0"); strings.Count(out, "\n") != 8 {
		t.Errorf("not all 8 records from a time on:\n%s", out)
	}
	c.must("group delete third")
	c.must("bench consume --topic orders --clients 2", "8 records")
	c.must("group list --type consumer", "next consumer")
	c.must("group delete next")
	c.produce("orders", 0, 2)
	c.must("group list", "billing classic consumer Empty 1")
	c.must("group lag billing", "orders 0 5 7 2", "orders 1 3 3 0", "total lag: 2")
	c.must("group describe billing", "group billing classic, Empty", "0 members", "total lag: 2")
	if out := c.must("consume orders --group billing --count 1"); out != "v0\n" {
		t.Errorf("the group goes on at its offset: %q", out)
	}
	var lag struct {
		Total      int64 `json:"total_lag"`
		Partitions []operations.PartitionLag
	}
	if err := json.Unmarshal([]byte(c.must("group lag billing -o json")), &lag); err != nil || lag.Total != 1 || len(lag.Partitions) != 2 {
		t.Errorf("%+v %v", lag, err)
	}
	if out := c.must("group lag billing --watch --interval 1ms --count 3 -o json"); strings.Count(out, "\n") != 3 {
		t.Errorf("three looks:\n%s", out)
	}

	// A reset is only previewed unless --execute is given.
	c.must("group reset-offsets billing --to-start", "orders 0 6 0", "orders 1 3 0", "Nothing was changed")
	c.must("group lag billing", "total lag: 1")
	c.must("group reset-offsets billing --to-start --execute", "orders 0 6 0")
	c.must("group lag billing", "total lag: 10")
	c.must("group reset-offsets billing --to-offset 4 --topic orders:0 --execute", "orders 0 0 4")
	c.must("group reset-offsets billing --shift 2 --execute", "orders 0 4 6", "orders 1 0 2")
	c.must("group reset-offsets billing --shift 100", "orders 0 6 7", "orders 1 2 3")
	c.must("group reset-offsets billing --to-time -1h", "orders 0 6 0")
	c.must("group reset-offsets billing --to-time 1h", "orders 0 6 0") // an hour ago, as -1h
	c.must("group reset-offsets billing --to-end --execute")
	c.must("group lag billing", "total lag: 0")
	c.must("group reset-offsets fresh --to-end --topic orders --execute", "orders 0 - 7")
	c.must("group lag fresh", "total lag: 0")

	c.fails("group reset-offsets billing", base.ExitUsage, "specify the new offsets")
	c.fails("group reset-offsets billing --to-start --to-end", base.ExitUsage, "cannot be combined")
	c.fails("group reset-offsets billing --to-time soon", base.ExitUsage, "--to-time")
	c.fails("group reset-offsets billing --to-start --topic orders:9", base.ExitNotFound, "orders has no partition 9")
	c.fails("group reset-offsets nobody --to-start", base.ExitNotFound, "there is no group nobody")
	c.fails("group lag nobody", base.ExitNotFound, "there is no group nobody")
	c.fails("group describe nobody", base.ExitNotFound, "there is no group nobody")
	c.fails("group delete nobody", base.ExitNotFound, "there is no group nobody")
	c.must("group delete nobody --if-exists", "not there")
	c.fails("consume orders --group g --partition 1", base.ExitUsage, "cannot be combined")
	c.fails("consume orders --group g --group-protocol share", base.ExitUsage, "classic or consumer")
	c.fails("consume orders --group-protocol consumer", base.ExitUsage, "needs --group")

	c.must("group delete-offsets billing --topic orders:1", "orders:1: offset deleted")
	if out := c.must("group lag billing"); !strings.Contains(squeezed(out), "orders 1 - ") {
		t.Errorf("the offset is still there:\n%s", out)
	}
	c.fails("group delete-offsets billing --topic orders:1", base.ExitNotFound, "has no offset in these partitions")
	c.must("group delete billing", "billing: deleted")
	if out := c.must("group list -o json"); strings.Contains(out, "billing") {
		t.Errorf("it is still there:\n%s", out)
	}
}

// A group with members is described with them, and neither reset nor deleted.
func TestGroupWithMembers(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			c := commands{t, testBroker(t, nil)}
			c.must("topic create orders -p 2")
			c.produce("orders", 0, 1)
			if protocol == "consumer" && !servesConsumerGroups(c) {
				t.Skip("the broker does not serve KIP-848")
			}
			opts, err := records.GroupOptions("billing", protocol, []string{"orders"})
			testkit.Must(t, err)
			cl := c.client(append(opts, kgo.ClientID("member"))...)
			for {
				fetches := cl.PollFetches(t.Context())
				testkit.Must(t, fetches.Err0())
				if len(fetches.Records()) > 0 {
					break
				}
				cl.AllowRebalance()
			}
			testkit.Must(t, cl.CommitRecords(t.Context(), &kgo.Record{Topic: "orders", Partition: 0, Offset: 0}))
			cl.AllowRebalance()
			c.must("group describe billing", "group billing "+protocol+", Stable", "1 member", "orders:0,1", "member")
			c.must("group list --state Stable", "billing "+protocol)
			c.must("group lag billing", "orders 0 1 1 0 member")
			c.fails("group reset-offsets billing --to-start --execute", base.ExitFailed, "group billing has 1 member (Stable): stop them first")
			c.fails("group delete billing", base.ExitFailed, "group billing has members: stop them first (NON_EMPTY_GROUP)")
			c.fails("group delete-offsets billing --topic orders", base.ExitFailed, "GROUP_SUBSCRIBED_TO_TOPIC")
		})
	}
}

func servesConsumerGroups(c commands) bool {
	return slices.Contains(apiKeys(c.t, c.client()), 68)
}

// Without a name the lag of all groups is shown, a line each.
func TestLagOfAllGroups(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	if out := c.must("group lag -o json"); out != "[]\n" {
		t.Errorf("no groups: %s", out)
	}
	c.must("topic create orders -p 1")
	c.produce("orders", 0, 5)
	c.must("consume orders --group a --count 2")
	c.must("consume orders --group b --group-protocol consumer")
	c.must("group lag", "GROUP STATE MEMBERS PARTITIONS LAG UNKNOWN a Empty 0 1 3 0 b Empty 0 1 0 0")
	var all []struct {
		Group string `json:"group"`
		Total *int64 `json:"total_lag"`
	}
	if err := json.Unmarshal([]byte(c.must("group lag b a -o json")), &all); err != nil || len(all) != 2 || all[0].Group != "a" || *all[0].Total != 3 {
		t.Errorf("%+v %v", all, err)
	}
	c.fails("group lag a nobody", base.ExitNotFound, "there is no group nobody")
	c.fails("group lag nobody", base.ExitNotFound, "there is no group nobody")
}
