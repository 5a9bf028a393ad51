package clitest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/plan"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/testkit/loopback"
	"github.com/balsa-broker/balsa/server/servertest"
)

// moveStage is a cluster with the brokers 1 to 4 in the racks a, b, c and c.
type moveStage struct {
	commands
	http string
}

// The steps share one cluster. Each has its own topic t, with two partitions on broker 1.
func TestMovePlans(t *testing.T) {
	t.Parallel()
	first := servertest.StartCluster(t, 4, func(id int) map[string]string {
		return map[string]string{"broker.rack": "abcc"[id-1 : id], "balsa.http.listen": loopback.Any(t)}
	})[0]
	for _, step := range []struct {
		name string
		run  func(moveStage)
	}{
		{"an invalid plan changes nothing", moveStage.invalidPlan},
		{"a decrease asks or warns", moveStage.factors},
		{"a spread is verified and rolled back", moveStage.files},
		{"a throttled move is shown and cancelled", moveStage.throttled},
		{"a plan accounts for running moves and their throttle", moveStage.secondPlan},
		{"a kept replica is not new", moveStage.replacedTarget},
		{"patterns, lists and files select partitions", moveStage.selections},
		{"a temporary queue stays, and its messages are counted", moveStage.temporaryQueue},
		{"a topic grows with a warning", moveStage.declaredShape},
		{"a late rejection is reported", moveStage.lateRejection},
		{"a partition works while its factor rises", moveStage.rising},
		{"a finished move does not prevent a cancellation", moveStage.lateCancellation},
		{"a factor does not change unannounced", moveStage.outdatedFactor},
		{"a removed rate is set again", moveStage.sharedThrottle},
		{"a cancellation stops a rebalance", moveStage.cancelledRebalance},
		{"a repeated rebalance applies its rate and leaves none", moveStage.repeatedRebalance},
		{"a decommission keeps its throttle", moveStage.queuedEvacuation},
		{"a decommission asks and is throttled", moveStage.decommission},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			s := moveStage{commands{t, first.Address}, first.HTTPAddress()}
			s.must("topic create t -p 2 -r 1")
			s.must("partition reassign t --to 1 --wait")
			step.run(s)
			s.must("topic delete t")
		})
		if !passed {
			return
		}
	}
}

func (s moveStage) temporaryQueue() {
	s.must("queue declare transient --transient")
	s.feed("publish --queue transient", "job\n")
	s.warns("partition reassign t* --to 2 --wait", "the plan skips transient:0")
	s.must("partition describe t:0", "leader 2")
	s.fails("partition reassign transient --to 2", base.ExitFailed, "cannot move")

	s.awaits("cluster status", "Stopping broker 1 would delete 1 message")
	s.warns("cluster drain 1", "stopping broker 1 would delete 1 message")
	s.must("cluster undrain 1")
	s.must("queue delete transient --yes")
}

// plan writes a file with the replicas of each partition of t.
func (s moveStage) plan(replicas ...string) string {
	var entries []string
	for i, list := range replicas {
		entries = append(entries, fmt.Sprintf(`{"topic":"t","partition":%d,"replicas":[%s]}`, i, list))
	}
	file := filepath.Join(s.t.TempDir(), "plan.json")
	testkit.Must(s.t, os.WriteFile(file, []byte(`{"partitions":[`+strings.Join(entries, ",")+`]}`), 0o600))
	return file
}

func (s moveStage) isOn(replicas ...string) {
	s.t.Helper()
	s.must("partition reassign --verify --file " + s.plan(replicas...))
}

func (s moveStage) warns(line, warning string) {
	s.t.Helper()
	if code, _, stderr := s.run(line); code != 0 || !strings.Contains(stderr, warning) {
		s.t.Errorf("balsa %s: exit code %d, want the warning %q\n%s", line, code, warning, stderr)
	}
}

func (s moveStage) declines(line string) {
	s.t.Helper()
	code, screen := s.atTerminal("n\n", strings.Fields(line)...)
	if code != 0 || !strings.HasSuffix(screen, "[y/N] nothing was changed\n") {
		s.t.Errorf("balsa %s: exit code %d\n%s", line, code, screen)
	}
}

func (s moveStage) awaitsThrottleSettings(want int) {
	s.t.Helper()
	testkit.UntilOK(s.t, "the throttle settings are as expected", func() error {
		if code, out, stderr := s.run("config list"); code != 0 || strings.Count(out, "throttled.r") != want {
			return errors.New(out + stderr)
		}
		return nil
	})
}

func (s moveStage) awaitsPage(path, text string) {
	s.t.Helper()
	testkit.UntilOK(s.t, path+" shows "+text, func() error {
		response, err := http.Get("http://" + s.http + path)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		page, err := io.ReadAll(response.Body)
		if !strings.Contains(string(page), text) {
			return errors.Join(err, errors.New(string(page)))
		}
		return err
	})
}

func (s moveStage) invalidPlan() {
	for flags, says := range map[string]string{
		"--file " + s.plan("2", "9"):                        "t:1: there is no broker 9; nothing was changed",
		"t:0 --to 2,3 --disallow-replication-factor-change": "would change from 1 to 2",
		"t -r 5":              "too few brokers",
		"t -r 3 --spread 1,2": "3 replicas do not fit on 2 brokers",
		"t --spread 1,9":      "there is no broker 9",
	} {
		s.fails("partition reassign --throttle 1MB "+flags, base.ExitFailed, says)
	}
	for _, flags := range []string{
		"t", "t -r 0", "t --to 1 -r 1", "t --verify", "--cancel --out x", "--remove-throttle --out x", "--spread 1",
	} {
		s.fails("partition reassign "+flags, base.ExitUsage, "--")
	}
	s.fails("partition reassign none -r 1", base.ExitNotFound, "no such topic")
	if _, out, _ := s.run("partition reassign -o json --file " + s.plan("2", "9")); strings.Count(out, `"error"`) != 2 {
		s.t.Errorf("both moves need an error: %s", out)
	}
	if out := s.must("partition reassign t --to 2 --throttle 1MB --dry-run"); strings.Count(out, "\n") != 3 {
		s.t.Errorf("more than the table: %s", out)
	}
	s.isOn("1", "1")
	s.awaitsThrottleSettings(0)
}

func (s moveStage) factors() {
	s.must("topic alter t -c min.insync.replicas=2")
	s.warns("partition reassign t -r 3 --dry-run", "replication factor 1 -> 3 for 2 partitions")
	s.must("partition reassign t -r 3 --wait", "1 -> 3 a,b,c")
	s.declines("partition reassign t:0 --to 2")
	s.isOn("1,2,3", "1,4,2")
	s.warns("partition reassign t:0 --to 1,3,4 --dry-run", "replicas of t:0 will share a rack")
	s.warns("partition reassign t -r 2 --dry-run", "with two replicas")
	s.warns("partition reassign t -r 1 --dry-run", "fewer replicas than min.insync.replicas")
	s.says("", "partition reassign t:0 --to 2 --wait", base.ExitUsage, "--yes")
	s.warns("partition reassign t:0 --to 2 --wait --yes", "lowers the replication factor of t:0 from 3 to 1")
	if code, screen := s.atTerminal("y\n", "partition", "reassign", "t:1", "--to", "4", "--wait"); code != 0 {
		s.t.Error(screen)
	}
	s.isOn("2", "4")
}

func (s moveStage) files() {
	plan, undo := filepath.Join(s.t.TempDir(), "plan.json"), filepath.Join(s.t.TempDir(), "undo.json")
	s.must("partition reassign t --spread 2,3 --dry-run --out " + plan + " --save-rollback " + undo)
	s.fails("partition reassign --verify --file "+plan, base.ExitUnhealthy, "not complete for 2 of 2 partitions")
	s.must("partition reassign --file " + plan + " --save-rollback " + undo)
	s.must("partition reassign --verify --wait --file "+plan, "2 2 complete", "3 3 complete")
	s.fails("partition reassign --file "+plan+" --save-rollback "+undo, base.ExitExists, "choose another file")
	s.must("partition reassign --wait --file " + undo)
	s.isOn("1", "1")
}

func (s moveStage) throttled() {
	s.fillForMove("t")
	s.must("config set leader.replication.throttled.rate=77000 --broker 1")
	s.awaitsThrottleSettings(1)
	s.warns("partition reassign t:1 --to 2 --throttle 50MB --wait", "earlier throttle (77000 bytes/s on broker 1)")
	s.awaitsThrottleSettings(1)
	s.awaits("config list", "77000")

	plan := s.plan("3", "2")
	s.warns("partition reassign --throttle 1KiB --file "+plan, "It replaced 77000 bytes/s on broker 1.")
	for _, flags := range []string{"--remove-throttle", "--throttle 9MB", "--cancel"} {
		if out := s.must("partition reassign --dry-run -o json " + flags); !json.Valid([]byte(out)) {
			s.t.Errorf("%s: %s", flags, out)
		}
	}
	s.awaits("partition reassignments", "1.0 KiB/s copying")
	s.awaitsPage("/console/operations", `throttle">1.0 KiB/s`)
	s.awaitsPage("/console/topics", "1 moving")
	s.must("topic list t", "t 2 1 ")
	exported := filepath.Join(s.t.TempDir(), "topics.json")
	testkit.Must(s.t, os.WriteFile(exported, []byte(s.must("topic export t -o json", `factor": 1`)), 0o600))
	s.must("topic apply --dry-run " + exported)
	s.awaitsPage("/v1/console/topics", `"replication_factor":1,`)
	s.awaitsPage("/console/do/reassign", "<bdi>c</bdi>")
	s.fails("partition reassign --verify --file "+plan, base.ExitUnhealthy, "1 of 2 partitions")

	var once sync.Once
	cancel := func(context.Context) error {
		once.Do(func() { s.warns("partition reassign --cancel --file "+plan, "no move to cancel for t:1") })
		return nil
	}
	moves := []operations.Move{{Topic: "t", To: []int32{3}}}
	err := operations.AwaitMoves(s.t.Context(), operations.NewClient(s.client()), moves, testkit.Timeout, cancel)
	if !errors.Is(err, operations.ErrOffTarget) {
		s.t.Errorf("waiting for a cancelled move: %v", err)
	}
	s.isOn("1", "2")
	s.must("partition reassign --remove-throttle")
	s.awaitsThrottleSettings(0)
}

func (s moveStage) lateRejection() {
	ctx, adm := s.t.Context(), operations.NewClient(s.client())
	moves := []operations.Move{{Topic: "t", To: []int32{2}}, {Topic: "t", Partition: 1, To: []int32{3}}}
	both, err := (&operations.MoveRequest{Moves: moves}).Plan(ctx, adm)
	testkit.Must(s.t, err)
	second, err := (&operations.MoveRequest{Moves: moves[1:], Rate: 1000}).Plan(ctx, adm)
	testkit.Must(s.t, err)
	s.must("cluster drain 3")
	expect := func(err error, says string) {
		if err == nil || !strings.Contains(err.Error(), says) {
			s.t.Errorf("%v, want %q", err, says)
		}
	}
	expect(both.Recheck(ctx, adm), "broker 3 is drained")
	expect(second.Start(ctx, adm), "no partition was changed")
	s.awaitsThrottleSettings(0)
	expect(both.Start(ctx, adm), "1 accepted and not undone, 1 rejected, 0 with an unknown outcome")
	s.must("partition reassign --verify --wait --file " + s.plan("2", "1"))
	s.must("cluster undrain 3")
}

func (s moveStage) removeThrottle() {
	s.must("partition reassign --remove-throttle")
	s.awaitsThrottleSettings(0)
}

func (s moveStage) rising() {
	s.must("topic alter t -c min.insync.replicas=2")
	s.fillForMove("t")
	s.must("partition reassign t:0 --to 1,2,3 --throttle 1KiB")
	s.awaits("partition reassignments", "1.0 KiB/s copying")
	s.fails("partition reassign t:0 --to 1,2,4 --dry-run --disallow-replication-factor-change", base.ExitFailed,
		"would change from 1 to 3")
	record := &kgo.Record{Topic: "t"}
	testkit.Must(s.t, s.client(kgo.RecordRetries(3)).ProduceSync(s.t.Context(), record).FirstErr())
	s.removeThrottle()
}

func (s moveStage) lateCancellation() {
	ctx, adm := s.t.Context(), operations.NewClient(s.client())
	s.fillForMove("t")
	s.must("partition reassign t:0 --to 2 --throttle 1KiB")
	s.warns("partition reassign t:0 t:1 --cancel --dry-run", "no move to cancel for t:1")
	p := &operations.MovePlan{Moves: []operations.Move{{Topic: "t"}, {Topic: "t", Partition: 1}}}
	if err := p.Start(ctx, adm); err != nil || len(p.Warnings) != 1 {
		s.t.Errorf("%v, warnings %q", err, p.Warnings)
	}
	s.removeThrottle()
}

func (s moveStage) outdatedFactor() {
	ctx, adm := s.t.Context(), operations.NewClient(s.client())
	p, err := (&operations.MoveRequest{Partitions: []string{"t:0"}, To: []int32{2}}).Plan(ctx, adm)
	testkit.Must(s.t, err)
	s.must("partition reassign t:0 --to 1,2,3 --wait")
	if err := p.Start(ctx, adm); !errors.Is(err, kerr.InvalidReplicationFactor) {
		s.t.Errorf("a plan that showed no change of the factor: %v", err)
	}
}

func (s moveStage) sharedThrottle() {
	ctx, adm := s.t.Context(), operations.NewClient(s.client())
	throttler := operations.Throttler{Rate: 1000}
	for range 2 {
		testkit.Must(s.t, throttler.Set(ctx, adm, operations.Throttle{Brokers: []int32{1}}))
		s.awaitsThrottleSettings(2)
		s.removeThrottle()
	}
}

func (s moveStage) cancelledRebalance() {
	ctx, cancel := context.WithTimeout(s.t.Context(), testkit.Timeout)
	defer cancel()
	s.fillForMove("t")
	r := &operations.Rebalancer{
		Adm: operations.NewClient(s.client()), Options: &operations.PlanOptions{}, Limit: 1, Timeout: testkit.Timeout,
		Out: io.Discard, Warnings: io.Discard, Throttler: operations.Throttler{Rate: 1024},
	}
	first := plan.Move{
		Topic: "t", From: []int32{1}, To: []int32{2}, Added: []int32{2}, Reasons: []plan.Reason{plan.Replicas},
	}
	second := first
	second.Partition = 1
	r.Follow(plan.Plan{Moves: []plan.Move{first, second}})
	result := make(chan error, 1)
	go func() { result <- r.Run(ctx) }()
	s.awaits("partition reassignments", "1.0 KiB/s copying")
	s.must("partition reassign --cancel")
	if err := <-result; !errors.Is(err, operations.ErrOffTarget) {
		s.t.Errorf("the rebalance ended with %v", err)
	}
	s.isOn("1", "1")
	s.removeThrottle()
}

// The evacuation of t:0 starts only after an earlier move, whose end removes the partition from the throttle's lists.
func (s moveStage) queuedEvacuation() {
	s.must("partition reassign t:0 --to 4 --wait --yes")
	s.fillForMove("t")
	s.must("partition reassign t:0 --to 4,2 --throttle 1KiB")
	if out := s.must("cluster decommission 4 --throttle 1KiB"); !strings.HasPrefix(out, "broker 4: ") {
		s.t.Errorf("the state is not the first line: %s", out)
	}
	s.must("partition reassign t:0 --cancel")
	s.awaits("partition reassignments", "1.0 KiB/s copying")
	s.warns("cluster decommission 4 --cancel", "The throttle stays set")
	s.warns("partition reassign t:1 --to 2 --throttle 1GB --wait", "all replicas of t)")
	s.removeThrottle()
}

func (s moveStage) decommission() {
	s.must("partition reassign t:0 --to 1,2,3,4 --wait")
	s.fails("cluster decommission 4 --throttle 1KiB", base.ExitFailed, "Add a broker")
	s.must("partition reassign t:0 --to 4 --wait --yes")
	s.fillForMove("t")
	plan := filepath.Join(s.t.TempDir(), "plan.json")
	s.must("cluster decommission 4 --throttle 1KiB --dry-run --out "+plan, "t 0 4 2 1.7 MiB 1 b")
	s.declines("cluster decommission 4 --throttle 1KiB")
	s.must("cluster decommission 4 --dry-run -o json", `"state": "active"`, `"moves"`)
	s.awaitsThrottleSettings(0)
	s.warns("cluster decommission 4 --throttle 1KiB", "cannot rejoin")
	s.awaits("partition reassignments", "1.0 KiB/s copying")
	for _, flags := range []string{"--cancel", "t:0 --cancel --dry-run", "t:0 --to 4 --dry-run"} {
		s.fails("partition reassign "+flags, base.ExitFailed, "balsa cluster decommission 4 --cancel")
	}
	err := operations.SubmitMoves(s.t.Context(), operations.NewClient(s.client()), []operations.Move{{Topic: "t"}})
	if !errors.Is(err, kerr.InvalidReplicaAssignment) {
		s.t.Errorf("a cancellation by another tool: %v", err)
	}
	s.must("cluster decommission 4 --throttle 1GB --wait", "broker 4: decommissioned")
	s.must("partition reassign --verify --file " + plan)
}

// fillForMove writes enough to partition 0 that a move at a few KiB/s outlasts the test.
func (c commands) fillForMove(topic string) {
	cl := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	for range 2 {
		record := &kgo.Record{Topic: topic, Value: make([]byte, 900_000)}
		testkit.Must(c.t, cl.ProduceSync(c.t.Context(), record).FirstErr())
	}
}
