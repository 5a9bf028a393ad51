package clients

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// TestVersions produces and consumes in a group as a client of each Kafka since 0.11 speaks; the second half by a second
// client, from where the first one committed.
func TestVersions(t *testing.T) {
	versions := []string{"v0.11.0", "v1.0", "v1.1", "v2.0", "v2.1", "v2.3", "v2.4", "v2.5", "v2.7", "v2.8", "v3.0", "v3.2", "v3.5", "v3.7", "v3.9", "v4.0", "v4.1", ""}
	for _, v := range versions {
		t.Run("franz-go-"+v, func(t *testing.T) {
			t.Parallel()
			name, group := topic(t, 3), unique(t)
			opts := []kgo.Opt{kgo.AlwaysRetryEOF()}
			if v != "" {
				max := kversion.FromString(v)
				if max == nil {
					t.Fatalf("franz-go does not know %s", v)
				}
				opts = append(opts, kgo.MaxVersions(max))
			}
			halves(t, name, group, opts)
		})
	}
	// Older ones by hand: kafka-python 2.0 sends Produce 7 and Fetch 4.
	t.Run("kafka-python-2.0", func(t *testing.T) {
		t.Parallel()
		max := kversion.V2_0_0()
		max.SetMaxKeyVersion(0, 7)
		max.SetMaxKeyVersion(1, 4)
		max.SetMaxKeyVersion(9, 1)
		max.SetMaxKeyVersion(11, 2)
		halves(t, topic(t, 3), unique(t), []kgo.Opt{kgo.MaxVersions(max), kgo.DisableIdempotentWrite()})
	})
}

func halves(t *testing.T, name, group string, opts []kgo.Opt) {
	t.Helper()
	p := client(t, append(opts, kgo.DefaultProduceTopic(name))...)
	got := map[string]int{}
	for half := range 2 {
		var rs []*kgo.Record
		for i := range 30 {
			rs = append(rs, &kgo.Record{Key: fmt.Appendf(nil, "%d", i), Value: fmt.Appendf(nil, "%d-%d", half, i)})
		}
		testkit.Must(t, p.ProduceSync(deadline(t, 30*time.Second), rs...).FirstErr())
		c := client(t, append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(name), kgo.DisableAutoCommit(), kgo.FetchMaxWait(250*time.Millisecond),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
		for ctx := deadline(t, 30*time.Second); len(got) < 30*(half+1); {
			fs := c.PollFetches(ctx)
			if ctx.Err() != nil {
				t.Fatalf("%d records", len(got))
			}
			for _, e := range fs.Errors() {
				t.Fatal(e.Err)
			}
			fs.EachRecord(func(r *kgo.Record) { got[string(r.Value)]++ })
		}
		testkit.Must(t, c.CommitUncommittedOffsets(deadline(t, 30*time.Second)))
		c.Close()
	}
	for v, n := range got {
		if n != 1 {
			t.Errorf("%s was read %d times", v, n)
		}
	}
}

// TestKcatGroup has two kcat processes of a group share a topic: SIGTERM makes one leave, SIGKILL leaves its partitions
// for the other after the session.
func TestKcatGroup(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("kcat"); err != nil {
		t.Skip("kcat is not installed (Debian: apt-get install kcat)")
	}
	name, group := topic(t, 4), unique(t)
	fill(t, name, 4, 0, 40)
	var outs []*bytes.Buffer
	start := func() *exec.Cmd {
		ctx, cancel := context.WithCancel(context.Background())
		out := &bytes.Buffer{}
		cmd := exec.CommandContext(ctx, "kcat", "-b", strings.Join(brokers(t), ","), "-G", group, "-q", "-u", "-f", "%s\n",
			"-X", "auto.offset.reset=earliest", "-X", "session.timeout.ms=6000", "-X", "heartbeat.interval.ms=500", "-X", "auto.commit.interval.ms=200", name)
		cmd.Stdout = out
		testkit.Must(t, cmd.Start())
		outs = append(outs, out)
		t.Cleanup(func() { cancel(); _ = cmd.Wait() })
		return cmd
	}
	sum := func() int64 {
		n := int64(0)
		for _, at := range committed(t, group, name) {
			n += at
		}
		return n
	}
	reach := func(n int64) {
		t.Helper()
		eventually(t, "all is committed", func() (bool, string) { return sum() == n, fmt.Sprintf("%d of %d", sum(), n) })
	}
	a := start()
	reach(40)
	b := start()
	eventually(t, "two members", func() (bool, string) {
		ds, err := admin(t).DescribeGroups(deadline(t, 10*time.Second), group)
		if err != nil {
			return false, err.Error()
		}
		d := ds[group]
		return d.State == "Stable" && len(d.Members) == 2, fmt.Sprintf("%s, %d members", d.State, len(d.Members))
	})
	fill(t, name, 4, 40, 40)
	reach(80)
	testkit.Must(t, a.Process.Signal(syscall.SIGTERM))
	_ = a.Wait()
	fill(t, name, 4, 80, 40)
	reach(120)
	testkit.Must(t, b.Process.Kill())
	_ = b.Wait()
	c := start()
	fill(t, name, 4, 120, 40)
	reach(160)
	testkit.Must(t, c.Process.Signal(syscall.SIGTERM))
	_ = c.Wait()
	seen := map[string]int{}
	for _, out := range outs {
		for line := range strings.Lines(out.String()) {
			seen[strings.TrimSpace(line)]++
		}
	}
	for i := range 160 {
		if v := fmt.Sprintf("value-%d", i); seen[v] == 0 {
			t.Errorf("%s was never read", v)
		}
	}
}
