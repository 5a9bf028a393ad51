package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/server/servertest"
)

// awaitDiagnosis waits until the check has an exit code, and prints all texts.
func (c commands) awaitDiagnosis(want int, texts ...string) {
	c.t.Helper()
	testkit.UntilOK(c.t, "the diagnosis", func() error {
		code, out, _ := c.run("cluster status --check")
		for _, text := range texts {
			if code != want || !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
				return fmt.Errorf("exit code %d, want %d and %q:\n%s", code, want, text, out)
			}
		}
		return nil
	})
}

func awaitLogLines(t *testing.T, b *servertest.Broker, texts ...string) {
	t.Helper()
	for _, text := range texts {
		testkit.Until(t, text, func() bool {
			var log strings.Builder
			_, _ = b.Log.WriteTo(&log)
			return strings.Contains(log.String(), text)
		})
	}
}

func TestOnlyTheReplicationFactorCapsMinInSyncReplicas(t *testing.T) {
	t.Parallel()
	brokers := servertest.StartCluster(t, 3, func(int) map[string]string {
		return map[string]string{"replica.lag.time.max.ms": "2000"}
	})
	c := commands{t, brokers[0].Address}
	c.must("topic create pair -p 1 -r 2 -c min.insync.replicas=3")
	c.must("topic create strict -p 1 -r 3 -c min.insync.replicas=3")
	c.feed("produce pair", "a\n")
	c.feed("produce strict", "a\n")
	c.awaitDiagnosis(0, "The brokers are well", `exceeds the replication factor of "pair".`,
		`is stopped, in "pair", "strict".`)

	brokers[2].Stop()
	awaitLogLines(t, brokers[2], `is starting" broker=3 version=test`, brokers[2].Address, `"The broker has stopped"`)
	c.awaitDiagnosis(base.ExitUnhealthy, `acks=all are rejected, in "strict".`, "a replacement with --node-id 3")
	testkit.Until(t, "the stopped replica leaves the in-sync set", func() bool {
		code, said := c.send("strict --timeout "+shortTimeout, "a\n")
		if code != base.ExitUnreachable {
			t.Fatalf("exit code %d: %s", code, said)
		}
		return strings.Contains(said, "NOT_ENOUGH_REPLICAS") && strings.Contains(said, "strict needs 3 in sync")
	})
}

func TestStatusNamesMisconfiguredBrokers(t *testing.T) {
	t.Parallel()
	first := servertest.Start(t, nil)
	c, join := commands{t, first.Address}, first.GossipAddress()
	servertest.Launch(t, map[string]string{"node.id": "2", "balsa.join": join, config.CreateTopics: "t:1:3"})
	c.awaitDiagnosis(base.ExitUnhealthy, "Broker 2 is not ready: creating the configured topics")

	third := servertest.Start(t, map[string]string{
		"node.id": "3", "balsa.join": join, "advertised.listeners": first.Config.Listeners()[0],
	})
	awaitLogLines(t, third, `"The broker is ready"`, "advertises the same address")
	c.awaitDiagnosis(0, "Brokers 1 and 3 advertise the same address, "+first.Address)
}
