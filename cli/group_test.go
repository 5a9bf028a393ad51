package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/operations"
	"github.com/balsa-broker/balsa/server"
)

// testBroker is a whole single broker in this process; the result is its address.
func testBroker(t *testing.T, set map[string]string) string {
	t.Helper()
	addr, _ := runBroker(t, set)
	return addr
}

// runBroker is testBroker for those who look inside.
func runBroker(t *testing.T, set map[string]string) (string, *server.Server) {
	t.Helper()
	addr, r := launch(t, set)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := r.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	return addr, r
}

// launch is runBroker that does not wait until the broker is ready.
func launch(t *testing.T, set map[string]string) (string, *server.Server) {
	t.Helper()
	ports, err := harness.FreePorts(1) // the broker listens when it is ready, and others here take ports meanwhile
	if err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprint("127.0.0.1:", ports[0])
	static := map[string]string{
		"log.dirs": filepath.Join(t.TempDir(), "data"), "listeners": "PLAINTEXT://" + addr, "balsa.cluster.listen": "127.0.0.1:0",
		"balsa.gossip.listen": "127.0.0.1:0", "balsa.http.listen": "", "group.initial.rebalance.delay.ms": "0",
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "balsa.log.level": "error",
	}
	maps.Copy(static, set)
	b, err := config.NewBroker(static)
	if err != nil {
		t.Fatal(err)
	}
	o := serverOptions(b)
	o.Logger, o.Tail = server.NewLogger(b, t.Output())
	r, err := server.Start(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Stop(); err != nil {
			t.Error(err)
		}
	})
	return addr, r
}

// commands runs lines of commands against a broker.
type commands struct {
	t    *testing.T
	addr string
}

func (c commands) run(line string) (code int, stdout, stderr string) {
	c.t.Helper()
	var o, e bytes.Buffer
	args := strings.Fields("balsa " + line)
	if c.addr != "" {
		args = append(args, "--brokers", c.addr)
	}
	code = run(c.t.Context(), args, strings.NewReader(""), &o, &e)
	return code, o.String(), e.String()
}

// must runs a command that succeeds and says these things.
func (c commands) must(line string, says ...string) string {
	c.t.Helper()
	code, stdout, stderr := c.run(line)
	if code != 0 {
		c.t.Fatalf("balsa %s: exit code %d\n%s%s", line, code, stdout, stderr)
	}
	for _, s := range says {
		if !strings.Contains(squeezed(stdout), s) {
			c.t.Errorf("balsa %s does not say %q:\n%s", line, s, stdout)
		}
	}
	return stdout
}

// fails runs a command that fails with a code, and one line that says this.
func (c commands) fails(line string, code int, says string) {
	c.t.Helper()
	got, stdout, stderr := c.run(line)
	if got != code || !strings.Contains(stderr, says) || strings.Count(strings.TrimSpace(stderr), "\n") > 0 {
		c.t.Errorf("balsa %s: exit code %d, want %d and %q\n%s%s", line, got, code, says, stdout, stderr)
	}
}

// squeezed makes one blank of many.
func squeezed(s string) string { return strings.Join(strings.Fields(s), " ") }

func (c commands) client(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addr), kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.CloseAllowingRebalance)
	return cl
}

func (c commands) produce(topic string, partition int32, n int) {
	c.t.Helper()
	cl := c.client()
	for i := range n {
		if err := cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: topic, Partition: partition, Value: fmt.Append(nil, "v", i)}).FirstErr(); err != nil {
			c.t.Fatal(err)
		}
	}
}

func TestGroupCommands(t *testing.T) {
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
	c.must("group lag billing", "orders 0 5 7 2", "orders 1 3 3 0", "lag in all: 2")
	c.must("group describe billing", "group billing classic, Empty", "0 members", "lag in all: 2")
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

	// Resetting says what it would do, and does it when it is told to.
	c.must("group reset-offsets billing --to-start", "orders 0 6 0", "orders 1 3 0", "Nothing was changed")
	c.must("group lag billing", "lag in all: 1")
	c.must("group reset-offsets billing --to-start --execute", "orders 0 6 0")
	c.must("group lag billing", "lag in all: 10")
	c.must("group reset-offsets billing --to-offset 4 --topic orders:0 --execute", "orders 0 0 4")
	c.must("group reset-offsets billing --shift 2 --execute", "orders 0 4 6", "orders 1 0 2")
	c.must("group reset-offsets billing --shift 100", "orders 0 6 7", "orders 1 2 3")
	c.must("group reset-offsets billing --to-time -1h", "orders 0 6 0")
	c.must("group reset-offsets billing --to-time 1h", "orders 0 6 0") // an hour ago, as -1h
	c.must("group reset-offsets billing --to-end --execute")
	c.must("group lag billing", "lag in all: 0")
	c.must("group reset-offsets fresh --to-end --topic orders --execute", "orders 0 - 7")
	c.must("group lag fresh", "lag in all: 0")

	c.fails("group reset-offsets billing", exitUsage, "say where to")
	c.fails("group reset-offsets billing --to-start --to-end", exitUsage, "cannot be together")
	c.fails("group reset-offsets billing --to-time soon", exitUsage, "--to-time")
	c.fails("group reset-offsets billing --to-start --topic orders:9", exitNotFound, "orders has no partition 9")
	c.fails("group reset-offsets nobody --to-start", exitNotFound, "there is no group nobody")
	c.fails("group lag nobody", exitNotFound, "there is no group nobody")
	c.fails("group describe nobody", exitNotFound, "there is no group nobody")
	c.fails("group delete nobody", exitNotFound, "there is no group nobody")
	c.must("group delete nobody --if-exists", "not there")
	c.fails("consume orders --group g --partition 1", exitUsage, "cannot be together")
	c.fails("consume orders --group g --group-protocol share", exitUsage, "classic or consumer")
	c.fails("consume orders --group-protocol consumer", exitUsage, "needs --group")

	c.must("group delete-offsets billing --topic orders:1", "orders:1: offset deleted")
	if out := c.must("group lag billing"); strings.Contains(squeezed(out), "orders 1 ") {
		t.Errorf("the offset is still there:\n%s", out)
	}
	c.fails("group delete-offsets billing --topic orders:1", exitNotFound, "has no offset there")
	c.must("group delete billing", "billing: deleted")
	if out := c.must("group list -o json"); strings.Contains(out, "billing") {
		t.Errorf("it is still there:\n%s", out)
	}
}

// A group with members is described with them, and neither reset nor deleted.
func TestGroupWithMembers(t *testing.T) {
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			c := commands{t, testBroker(t, nil)}
			c.must("topic create orders -p 2")
			c.produce("orders", 0, 1)
			if protocol == "consumer" && !servesConsumerGroups(c) {
				t.Skip("the broker does not serve KIP-848")
			}
			opts, err := groupOptions("billing", protocol, []string{"orders"}, position{kind: 's'})
			if err != nil {
				t.Fatal(err)
			}
			cl := c.client(append(opts, kgo.ClientID("member"))...)
			for {
				fetches := cl.PollFetches(t.Context())
				if err := fetches.Err0(); err != nil {
					t.Fatal(err)
				}
				if len(fetches.Records()) > 0 {
					break
				}
				cl.AllowRebalance()
			}
			if err := cl.CommitRecords(t.Context(), &kgo.Record{Topic: "orders", Partition: 0, Offset: 0}); err != nil {
				t.Fatal(err)
			}
			cl.AllowRebalance()
			c.must("group describe billing", "group billing "+protocol+", Stable", "1 member", "orders:0,1", "member")
			c.must("group list --state Stable", "billing "+protocol)
			c.must("group lag billing", "orders 0 1 1 0 member")
			c.fails("group reset-offsets billing --to-start --execute", exitFailed, "group billing has 1 member (Stable): stop them first")
			c.fails("group delete billing", exitFailed, "group billing has members: stop them first (NON_EMPTY_GROUP)")
			c.fails("group delete-offsets billing --topic orders", exitFailed, "GROUP_SUBSCRIBED_TO_TOPIC")
		})
	}
}

func servesConsumerGroups(c commands) bool {
	return slices.Contains(apiKeys(c.t, c.client()), 68)
}
