package rocketmq_test

import (
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/internal/testkit"
	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
	"github.com/balsa-broker/balsa/rocketmq/rocketmqtest"
)

// decideAt sends a decision that names a half message, as released clients do.
func decideAt(c *rocketmqtest.Client, id string, offset int64, outcome int) *wire.Command {
	return c.Do(wire.EndTransaction, nil, wire.Text("producerGroup", rocketmqtest.ProducerGroup),
		wire.Text("msgId", id), wire.Int("tranStateTableOffset", offset), wire.Int("commitOrRollback", outcome))
}

func TestRuleR12DecisionSettlesOneHalfMessage(t *testing.T) {
	t.Parallel()
	c := start(t, 1)[0].dial()
	half := func(tag, seconds string) int64 {
		return sendHalf(c, "orders", 0, "same", "TAGS", tag, checkTime, seconds).Int("queueOffset")
	}
	rolledBack, committed := half("rolled back", "3600"), half("committed", "3600")
	half("asked", "0")
	check := c.Await(c.Requests)
	expectCode(t, decideAt(c, "same", check.Int("tranStateTableOffset"), wire.SysCommit), wire.Success, "")
	expectText(t, c.Pull("g", "orders", 0, 0)[0].Properties.Text("TAGS"), "asked")
	expectCode(t, decideAt(c, "same", rolledBack, wire.SysRollback), wire.Success, "")
	expectCode(t, decideAt(c, "same", committed, wire.SysCommit), wire.Success, "")
	expectText(t, c.Pull("g", "orders", 0, 1)[0].Properties.Text("TAGS"), "committed")
}

func TestRuleR13DeniedTopicCoversChecksAndDecisions(t *testing.T) {
	t.Parallel()
	b := startSecured(t)
	root, eve := b.login("root"), b.login("eve")
	b.addACLs(kadm.NewACLs().Allow("User:eve").Topics("*").TransactionalIDs("*").Operations(kadm.OpAll))
	b.addACLs(kadm.NewACLs().Deny("User:eve").Topics("payments").Operations(kadm.OpAll))
	joinProducers(eve, "eve")
	for i := range 24 { // each check goes to a random producer
		expectCode(t, sendHalf(root, "payments", 0, strconv.Itoa(i), checkTime, "0"), wire.Success, "")
	}
	testkit.Until(t, "the checks are sent", func() bool { return len(root.Requests)+len(eve.Requests) >= 24 })
	expectText(t, len(eve.Requests), "0")
	expectCode(t, decideAt(eve, "0", 0, wire.SysCommit), wire.NoPermission, "payments")
	expectCode(t, decide(eve, "0", wire.SysRollback), wire.NoPermission, "payments")
	own := sendHalf(eve, "orders", 0, "0").Int("queueOffset")
	expectCode(t, decideAt(eve, "0", own, wire.SysCommit), wire.Success, "")
	expectText(t, []any{len(root.Pull("g", "orders", 0, 0)), endOf(root, "payments", 0)}, "[1 0]")
}
