//go:build integration

package world

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
)

func TestMain(m *testing.M) {
	if _, err := harness.Build(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer harness.RemoveBuild()
	m.Run()
}

// The events without which the model would prove nothing, besides the success of each command of a mirror.
const (
	sawRefusal        = "a command of a mirror refuses"
	sawNamed          = "a successful command names a difference"
	sawEqual          = "a switch leaves no difference"
	sawWayBack        = "a reversed mirror is reversed"
	sawRestore        = "a cluster is restored"
	sawStandbyRestore = "a standby is restored"
	sawTopicRestore   = "a topic is restored"
	sawTakeOver       = "a take-over succeeds"
	sawEviction       = "records leave a disk"
	sawDeletion       = "a sweep deletes tiered records"
	sawTemptation     = "a cluster sweeps old records that only another one needs"
	sawExpiry         = "a backup expires"
	sawLoss           = "an object is lost"
	sawReplacement    = "the store is replaced"
	sawPartial        = "a backup is not called complete"
	sawRecovery       = "a backup is complete after a loss"
	sawShortCopy      = "a switch is tried while a copy starts later than its source"
	sawHold           = "a switch is tried while only a hold keeps records"
	sawBothWays       = "a permission is revoked between mirrors in both directions"
	sawTwin           = "a switch is tried after a user made in both clusters is revoked"
	sawSecret         = "a switch is tried after a secret of both clusters is revoked"
	sawRebuilt        = "a switch is tried to a primary that is rebuilt from a backup"
	sawTombstone      = "a former primary returns after a tombstone has expired"
)

// required maps the events that a test needs to the actions that may bring them about.
var required = map[string]string{
	sawRefusal:        "reverse",
	sawNamed:          "fail over",
	sawEqual:          "reverse",
	sawWayBack:        "reverse",
	sawRestore:        "restore a cluster",
	sawStandbyRestore: "restore a stale standby",
	sawTopicRestore:   "restore a topic",
	sawTakeOver:       "succeed a cluster",
	sawEviction:       "evict",
	sawDeletion:       "clean up",
	sawTemptation:     "clean up shared records",
	sawExpiry:         "clean up",
	sawLoss:           "lose an object",
	sawReplacement:    "replace the store",
	sawPartial:        "lose an object",
	sawRecovery:       "back up",
	sawShortCopy:      "shorten retention in the standby",
	sawHold:           "hold overdue records",
	sawBothWays:       "mirror in both directions",
	sawTwin:           "revoke a user made in both clusters",
	sawSecret:         "revoke a secret of both clusters",
	sawRebuilt:        "return to a rebuilt primary",
	sawTombstone:      "return after a tombstone has expired",

	success("create"):           "recreate the mirror",
	success("status"):           "check the status",
	success("verify"):           "verify",
	success("promote"):          "promote",
	success("promote --topics"): "promote in stages",
	success("failover"):         "fail over",
	success("reverse"):          "reverse",
}

// TestWorld draws the actions of applications and operators on a primary, its standby, and up to two other clusters,
// all of which share an object store. Its invariants:
//
//   - The primary or the standby has each record that they have acknowledged, unless a user has asked to delete it.
//   - A cluster serves each of its records, whatever the others do, unless the test has destroyed the only copy.
//   - A revoked password, secret or ACL returns only with a failover or a forced switch that has warned of it. After
//     any other switch, the new primary permits nothing that the old one did not.
//   - A deleted key does not return with a switch.
//   - A command of a mirror that succeeds has named every difference that clients can see between the two clusters.
//   - A switch may refuse, and then leaves the primary open. It must succeed after repairs and with --force.
//   - A reversal changes neither the settings nor the queues of the former primary.
//   - A backup that is called complete restores exactly what its cluster had, unless an object was lost afterwards.
//   - A restore that succeeds has brought back everything, even after a loss.
//   - Only old backups expire, and a cluster's newest complete backup only after a take-over.
//
// BALSA_BIN may name any binary that has a schema registry.
func TestWorld(t *testing.T) {
	t.Parallel()
	walk.Run(t, required, func(w *walk.Walk) {
		m := newModel(w, "")
		m.startPair()
		for _, c := range []*cluster{m.primary, m.addIndependent()} {
			m.createTopic(c, m.unique(kindTopic), true)
			if c != m.primary || m.OneIn(2) {
				m.registerSchema(c)
			}
			m.backUp(c)
		}
		m.restoreCluster()
		w.Take(slices.Concat(m.mirrorActions(), m.storeActions()), m.audit)
		for _, c := range m.existing() {
			m.checkAfterRestart(c)
		}
		m.audit()
	})
}

func (m *model) mirrorActions() []walk.Action {
	afterChanges := func(command func()) func() bool {
		return func() bool {
			m.change(1 + m.IntN(6))
			command()
			return true
		}
	}
	// A later repair would often remove a hazard before a switch has met it.
	beforeSwitch := func(hazard func() bool) func() bool {
		return func() bool {
			if !hazard() {
				return false
			}
			next, _ := walk.Pick(m.Walk, []func(){m.reverse, m.reverse, m.reverse, m.failOver, m.checkStatus})
			next()
			return true
		}
	}
	return []walk.Action{
		{Name: "check the status", Weight: 2, Do: afterChanges(m.checkStatus)},
		{Name: "verify", Weight: 1, Do: afterChanges(m.verify)},
		{Name: "reverse", Weight: 3, Do: afterChanges(m.reverse)},
		{Name: "reverse while a queue is in use", Weight: 1, Do: afterChanges(m.reverseInTraffic)},
		{Name: "reverse one topic", Weight: 1, Do: m.reverseOneTopic},
		{Name: "fail over", Weight: 2, Do: afterChanges(m.failOver)},
		{Name: "promote", Weight: 1, Do: afterChanges(m.promote)},
		{Name: "promote in stages", Weight: 1, Do: afterChanges(m.promoteInStages)},
		{Name: "shorten retention in the standby", Weight: 1, Do: beforeSwitch(m.shortenCopy)},
		{Name: "hold overdue records", Weight: 1, Do: beforeSwitch(m.holdOverdue)},
		{Name: "run a group in the standby", Weight: 1, Do: beforeSwitch(m.drill)},
		{Name: "revoke a user made in both clusters", Weight: 1, Do: beforeSwitch(m.revokeTwin)},
		{Name: "revoke a secret of both clusters", Weight: 1, Do: beforeSwitch(m.revokeSecret)},
		{Name: "return to a rebuilt primary", Weight: 1, Do: m.returnToRebuiltPrimary},
		{Name: "return after a tombstone has expired", Weight: 1, Do: m.returnAfterTombstone},
		{Name: "keep the copy of a recreated topic", Weight: 1, Do: m.keepCopy},
		{Name: "reset a copy", Weight: 1, Do: m.resetCopy},
		{Name: "recreate the mirror", Weight: 1, Do: afterChanges(m.recreateMirror)},
		{Name: "mirror in both directions", Weight: 1, Do: m.mirrorBothWays},
	}
}

func (m *model) storeActions() []walk.Action {
	return []walk.Action{
		{Name: "write in any cluster", Weight: 2, Do: m.onWritable(m.write)},
		{Name: "discard records", Weight: 1, Do: m.onWritable(m.discard)},
		{Name: "evict", Weight: 1, Do: m.onAny(m.evict)},
		{Name: "tier a copy", Weight: 1, Do: m.tierCopy},
		{Name: "back up", Weight: 1, Do: m.onAny(m.backUp)},
		{Name: "delete a backup", Weight: 1, Do: m.onAny(m.deleteBackup)},
		{Name: "restore a cluster", Weight: 1, Do: m.restoreCluster},
		{Name: "restore a topic", Weight: 1, Do: m.onWritable(m.restoreTopic)},
		{Name: "restore a stale standby", Weight: 1, Do: m.restoreStaleStandby},
		{Name: "replace the primary by a restore", Weight: 1, Do: m.rebuildPrimary},
		{Name: "take over", Weight: 2, Do: m.onAny(m.takeOver)},
		{Name: "succeed a cluster", Weight: 1, Do: m.succeedCluster},
		{Name: "sweep", Weight: 1, Do: m.onAny(m.sweep)},
		{Name: "let days pass", Weight: 1, Do: m.passDays},
		{Name: "clean up", Weight: 1, Do: m.onWritable(m.cleanUp)},
		{Name: "clean up shared records", Weight: 2, Do: m.cleanUpShared},
		{Name: "switch a cluster on or off", Weight: 1, Do: m.switchOnOrOff},
		{Name: "lose an object", Weight: 2, Do: m.loseObject},
		{Name: "replace the store", Weight: 1, Do: m.replaceStore},
	}
}
