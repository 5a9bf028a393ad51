//go:build integration

package world

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file has the actions after which clients write in the standby.

// prepareSwitch leaves one mirror with at least one topic, and counts the hazards that the switch will meet.
func (m *model) prepareSwitch() {
	m.endBothWays()
	m.anyTopic()
	m.audit()
	if slices.ContainsFunc(m.shorter, func(name string) bool {
		return m.standby.topics[name].startsAfter(m.primary.topics[name])
	}) {
		m.Saw(sawShortCopy)
	}
	if len(m.primary.topics.names(topic.overdue, topic.hasRecords)) > 0 {
		m.Saw(sawHold)
	}
}

// expected returns what the standby must have after a switch.
func (m *model) expected() state {
	want := m.check(m.primary)
	maps.DeleteFunc(want.facts, func(f fact, _ string) bool { return f.name == m.promoted })
	maps.Copy(want.facts, m.moved)
	return want
}

// insist runs a promotion or a reversal until it has happened, and judges its success. It returns what the standby
// should have. A command may wait for an obstacle instead of refusing, so the first attempts have a time limit.
func (m *model) insist(c claim, done func(*api.Mirror) bool, args ...string) (want state) {
	for attempt := range 2 {
		want = m.expected()
		var ok bool
		if c.output, ok = m.mirror(args[0], slices.Concat(args[1:], []string{"--wait", "--timeout", "12s"})...); ok {
			m.judge(c, want)
			return want
		}
		if m.cancel(done) {
			return want
		}
		if c.isReversal() {
			m.checkNotSwitched()
		}
		if attempt == 0 {
			m.repair(!m.OneIn(3))
		}
	}
	want = m.expected()
	c.command += " --force"
	c.output = m.standby.run(slices.Concat([]string{"mirror"}, args, []string{mirrorName, "--wait", "--force"})...)
	m.judge(c, want)
	return want
}

// checkNotSwitched fails unless the standby still copies, and the primary accepts writes.
func (m *model) checkNotSwitched() {
	m.Helper()
	if s := m.status(); s.State != api.MirrorCopying || s.Reversing {
		m.Fatalf("a reversal has failed, but has changed the mirror: %+v", s)
	}
	m.produce(m.primary, m.anyTopic())
}

func isSwitching(s *api.Mirror) bool {
	return s.State == api.MirrorPromoting ||
		slices.ContainsFunc(s.Topics, func(t api.MirrorTopic) bool { return t.State == api.MirrorPromoting })
}

func isPromoted(s *api.Mirror) bool { return s.State == api.MirrorPromoted }

func (m *model) awaitSwitch() *api.Mirror {
	m.Helper()
	return m.standby.awaitMirror(mirrorName, "finishes or undoes its switch", func(s *api.Mirror) bool {
		return !isSwitching(s) && !s.Reversing
	})
}

// cancel ends a promotion that is waiting. It reports whether the promotion has happened in spite of that.
func (m *model) cancel(done func(*api.Mirror) bool) (tooLate bool) {
	if isSwitching(m.status()) {
		m.mirror("cancel")
	}
	return done(m.awaitSwitch())
}

// swap makes the standby the primary. old is what the former primary had.
func (m *model) swap(old state) {
	m.drain(m.standby, m.standby.look().topics.names(topic.overdue)...)
	now := m.check(m.standby)
	m.primary, m.standby = m.standby, m.primary
	m.pairing = pairing{reversed: true}
	m.adopt(now, old)
	if len(m.settled) == 0 {
		m.Saw(sawEqual)
	}
}

// adopt continues the walk with what a new primary has. Its differences from the standby have been judged.
func (m *model) adopt(primary, standby state) {
	m.settled = view{}
	for _, f := range standby.facts.differences(primary.facts) {
		m.settled[f] = primary.facts[f]
		delete(m.revoked, permission{f, primary.facts[f]})
		isTopic := strings.HasPrefix(f.name, kindTopic) && f.about == "" && !slices.Contains(topicSettings, f.aspect)
		if isTopic || f.aspect == aspectArguments || f.aspect == aspectMessages || f.name == schemaTopic {
			m.obsolete = append(m.obsolete, f.name)
		}
	}
	for name, t := range standby.topics {
		if t.startsAfter(primary.topics[name]) {
			m.shorter = append(m.shorter, name)
		}
		if primary.topics[name].startsAfter(t) {
			m.longer = append(m.longer, name)
		}
	}
	for _, kind := range []string{kindGroup, kindShare, kindUser, kindQueue} {
		m.names[kind] = primary.facts.names(kind)
	}
}

// awaitFollowing gives the former primary the time to do any harm that following the new one might do.
func (m *model) awaitFollowing() {
	m.awaitRounds(time.Now())
	m.ownRetention = m.status().Settings[excludedSettings] != ""
	m.audit()
	// A topic that the switch has left behind is the former primary's own.
	m.local = those(m.obsolete, func(name string) bool {
		return m.standby.topics[name].exists() && m.standby.topics[name].settings[copiedBy] == ""
	})
}

// regainStandby swaps the roles after a promotion or a failover. The former primary follows, or is replaced.
func (m *model) regainStandby(old state, follow bool) {
	if follow {
		_, follow = m.mirror("reverse", "--wait", "--force")
	}
	m.swap(old)
	if follow {
		m.awaitFollowing()
	} else {
		m.replaceStandby()
	}
}

func (m *model) reverse() {
	m.prepareSwitch()
	m.finishReversal(m.insist(claim{command: "reverse"}, isPromoted, "reverse"))
}

// finishReversal swaps the roles, and checks that the former primary is as it was.
func (m *model) finishReversal(old state) {
	if m.reversed {
		m.Saw(sawWayBack)
	}
	holdAccepted := m.holdAccepted
	m.swap(old)
	// A cancellation that came too late leaves the former primary closed.
	if m.status().State == api.MirrorClosed {
		m.primary.run("mirror", "reverse", mirrorName, "--wait", "--force")
	}
	m.awaitFollowing()
	now := m.standby.look()
	for _, f := range old.facts.differences(now.facts) {
		if f.aspect == aspectMessages {
			m.Fatalf("the reversal has changed %v in %s from %q to %q", f, m.standby.name, old.facts[f], now.facts[f])
		}
	}
	for name, t := range old.topics {
		after := now.topics[name].overrides
		if holdAccepted && !t.held() {
			delete(after, hold)
		}
		// The model itself changes the retention of an overdue topic after a switch.
		if !t.overdue() && !maps.Equal(t.overrides, after) {
			m.Errorf("the reversal has changed the settings of %s in %s from %v to %v",
				name, m.standby.name, t.overrides, after)
			return
		}
	}
}

// reverseInTraffic publishes messages before and after a reversal has begun. An open transaction keeps it from
// ending sooner.
func (m *model) reverseInTraffic() {
	queue, name := m.anyOf(kindQueue, m.declareQueue), m.unique(kindTopic)
	m.createTopic(m.primary, name, false)
	m.repair(true)
	m.prepareSwitch()
	producer := m.primary.connect(kgo.TransactionalID(name), kgo.TransactionTimeout(10*time.Minute))
	defer producer.Close()
	testkit.Must(m.T, producer.BeginTransaction())
	p := m.produceWith(producer, m.primary, name)
	m.publish(queue)
	out, begun := m.mirror("reverse")
	m.offer(queue)
	testkit.Must(m.T, producer.EndTransaction(deadline(m.T), kgo.TryCommit))
	m.primary.topics[name].logs[p].end++
	m.primary.awaitCopy(m.primary, name) // The marker is written after the response.
	want := m.expected()
	if begun {
		m.Saw("a queue is offered a message during a reversal")
	}
	if !isPromoted(m.awaitSwitch()) {
		m.checkNotSwitched()
		return
	}
	m.judge(claim{command: "reverse", output: out + m.standby.run("mirror", "status", mirrorName)}, want)
	m.finishReversal(want)
}

// reverseOneTopic asks for a reversal that would leave topics out.
func (m *model) reverseOneTopic() bool {
	if len(m.obsolete) > 0 || m.opposite != "" || len(m.primary.topics) < 2 {
		return false
	}
	name := m.anyTopic()
	if _, ok := m.mirror("reverse", "--topics", name, "--wait", "--force"); ok {
		m.Fatalf("a reversal of only %s has succeeded", name)
	}
	m.checkNotSwitched()
	return true
}

func (m *model) promote() {
	m.prepareSwitch()
	m.regainStandby(m.insist(claim{command: "promote"}, isPromoted, "promote"), m.OneIn(2))
}

// promoteInStages promotes one topic, locks its applications out of the primary, and then promotes the rest. Meanwhile,
// that topic receives records or is deleted.
func (m *model) promoteInStages() {
	m.repair(false)
	m.prepareSwitch()
	name := m.anyTopic()
	m.primary.run("acl", "allow", "application", "write", "--topic", name)
	first := claim{command: "promote --topics", covers: func(f fact) bool { return f.concerns(name) }}
	m.insist(first, topicIs(name, api.MirrorPromoted), "promote", "--topics", name)
	m.drain(m.standby, name)
	m.check(m.standby)
	m.forgetCopy(name)
	rest := claim{command: "promote"}
	if m.OneIn(2) {
		m.produce(m.standby, name)
	} else {
		m.deletePromoted(name)
		rest.covers = func(f fact) bool { return f.about != name }
	}
	m.promoted, m.moved = name, m.standby.look().facts
	maps.DeleteFunc(m.moved, func(f fact, _ string) bool { return f.name != name })
	for f, value := range m.moved {
		delete(m.revoked, permission{f, value}) // The first stage has been judged.
	}
	m.primary.removeACLs(kadm.NewACLs().Topics(name).Allow().AllowHosts())
	m.did(name, "loses its ACLs")
	m.regainStandby(m.insist(rest, isPromoted, "promote"), false)
}

func (m *model) deletePromoted(name string) {
	m.standby.deleteTopic(name)
	m.releaseTopic(name)
	m.awaitRounds(time.Now())
	if m.standby.look().topics[name].exists() {
		m.Fatalf("%s was promoted and deleted, and has returned", name)
	}
	m.Saw("a promoted topic is deleted")
}

// failOver kills the primary, sometimes directly after further changes or a reset.
func (m *model) failOver() {
	m.prepareSwitch()
	m.awaitWholeSecond()
	m.change(m.IntN(3))
	if m.OneIn(4) {
		name := m.anyTopic()
		if m.OneIn(2) {
			m.standby.run("mirror", "pause", mirrorName)
		}
		m.reset(name)
	}
	want := m.losePrimary()
	returns := !m.OneIn(3)
	if returns {
		m.primary.restart()
	}
	m.regainStandby(want, returns)
}

// awaitWholeSecond waits until the time that a failover prints, which has whole seconds, covers all changes so far.
func (m *model) awaitWholeSecond() { m.awaitRounds(time.Now().Add(time.Second).Truncate(time.Second)) }

// losePrimary kills the primary, and fails over. It returns what the standby should have.
func (m *model) losePrimary() state {
	want := m.expected()
	m.Step("%s is killed", m.primary.name)
	m.primary.Close()
	if m.OneIn(3) {
		m.standby.restart()
	}
	out := m.standby.run("mirror", "failover", mirrorName, "--yes")
	m.judge(claim{command: "failover", output: out, covers: m.coveredByFailover(out)}, want)
	return want
}
