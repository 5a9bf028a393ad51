//go:build integration

package world

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/walk"
)

// This file has what an operator does with a mirror between two switches.

const (
	// mirrorName is the name of the standby's mirror. A reversal keeps it.
	mirrorName = "standby"
	// oppositeName is the name of a mirror in the primary that copies a topic of the standby.
	oppositeName   = "opposite"
	frequentRounds = "mirror.metadata.refresh.interval.ms=200"
	// allACLs also copies the rule for all topics into a cluster that has topics of its own.
	allACLs = "mirror.acl.include=.*"
)

// replaceStandby mirrors the primary into a new cluster.
func (m *model) replaceStandby() {
	if m.standby != nil {
		m.giveUpAllCopies()
		m.standby.destroy()
		m.primary.run("mirror", "delete", mirrorName, "--if-exists")
	}
	m.standby, m.pairing = m.addCluster(), pairing{}
	m.createMirror()
}

// withoutMessages adds the consent for a source with queues to the arguments of mirror create. The baselines need none.
func (c *cluster) withoutMessages(args ...string) []string {
	if c.older {
		return args
	}
	return append(args, "--yes")
}

func (m *model) createMirror() {
	out, ok := m.mirror("create", m.standby.withoutMessages("--from", m.primary.Nodes[0].KafkaAddr,
		"--exclude-topics", kindOpposite+".*", "-c", frequentRounds, "-c", allACLs, "--wait")...)
	if ok {
		m.awaitOlderStandby()
		m.judge(claim{command: "create", output: out}, m.primary.look())
	}
}

// deleteMirror deletes the standby's mirror and copies. Its users and ACLs stay.
func (m *model) deleteMirror() {
	m.endBothWays()
	m.repair(false)
	m.giveUpAllCopies()
	m.standby.run("mirror", "delete", mirrorName, "--delete-topics", "--yes")
	m.pairing = pairing{settled: m.settled}
}

// recreateMirror revokes permissions that the first mirror has copied, before or after it creates the second one.
func (m *model) recreateMirror() {
	user := m.anyOf(kindUser, m.createUser)
	m.deleteMirror()
	if m.OneIn(2) {
		m.deleteUser(user)
		m.createMirror()
	} else {
		m.createMirror()
		m.deleteUser(user)
	}
	m.checkStatus()
}

// mirror runs a subcommand of balsa mirror in the standby.
func (m *model) mirror(command string, flags ...string) (output string, ok bool) {
	if output, ok = m.standby.try(append([]string{"mirror", command, mirrorName}, flags...)...); !ok {
		m.Saw(sawRefusal)
	}
	return output, ok
}

func (c *cluster) awaitMirror(name, what string, condition func(*api.Mirror) bool) (status *api.Mirror) {
	c.w.Helper()
	c.await(what, func(ctx context.Context) (err error) {
		if status, err = c.api().Mirror(ctx, name, false); err == nil && !condition(status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
	return status
}

func (m *model) status() *api.Mirror {
	return m.standby.awaitMirror(mirrorName, "reports its mirror", func(*api.Mirror) bool { return true })
}

func topicIs(name, state string) func(*api.Mirror) bool {
	return func(s *api.Mirror) bool {
		return slices.ContainsFunc(s.Topics, func(t api.MirrorTopic) bool { return t.Name == name && t.State == state })
	}
}

// awaitRounds waits until a mirror has read the source twice after a time.
func (c *cluster) awaitRounds(name string, after time.Time) {
	c.w.Helper()
	for range 2 {
		hasBegun := func(s *api.Mirror) bool { return s.Observed.After(after) }
		after = c.awaitMirror(name, "begins a round", hasBegun).Observed
	}
}

func (m *model) awaitRounds(after time.Time) {
	m.Helper()
	m.standby.awaitRounds(mirrorName, after)
}

// awaitCopy waits until a cluster has copied a topic of another one.
func (c *cluster) awaitCopy(from *cluster, name string) {
	c.w.Helper()
	c.awaitTopic("copies", name, func(t topic) bool {
		return slices.EqualFunc(t.logs, from.topics[name].logs, func(a, b log) bool { return a.end == b.end })
	})
}

// anyCopy draws or creates a topic that the standby follows, and waits until new records have arrived there.
func (m *model) anyCopy() string {
	name, ok := walk.Pick(m.Walk, those(m.primary.topics.names(), func(name string) bool {
		return !slices.Contains(m.obsolete, name) && !m.standby.topics[name].held()
	}))
	if ok {
		m.produce(m.primary, name)
	} else {
		name = m.addTopic(m.primary)
	}
	m.standby.awaitCopy(m.primary, name)
	return name
}

func (m *model) checkStatus() {
	for range 2 {
		if out, ok := m.mirror("status", "--wait", "--check"); ok {
			m.judge(claim{command: "status", output: out}, m.primary.look())
			return
		}
		m.repair(true)
	}
}

func (m *model) verify() {
	m.awaitRounds(time.Now())
	if out, ok := m.mirror("verify"); ok {
		m.judge(claim{command: "verify", output: out, covers: coveredByVerify(out)}, m.primary.look())
	}
}

// repair deletes the standby's topics and queues that cannot follow the primary. If thorough is true, it also removes
// the obstacles that --force would overcome.
func (m *model) repair(thorough bool) {
	m.Step("the operator repairs the mirror (thoroughly: %v)", thorough)
	if thorough {
		m.primary.removeACLs(kadm.NewACLs().Groups().Deny("User:ANONYMOUS").DenyHosts())
		m.check(m.primary)
		m.deleteRevoked()
		m.primary.deleteGroups(m.names[kindShare]...)
		delete(m.names, kindShare)
		m.standby.deleteGroups(m.drilled...)
		m.endOwnRetention()
		m.resume()
		if m.reversed && len(m.standby.topics.names(topic.held)) > 0 {
			m.standby.try("backup", "resume", "--yes") // The mirror may have ended the holds already.
		}
		m.obsolete, m.drilled = slices.Concat(m.obsolete, m.shorter), nil
	}
	m.deleteCopies(m.obsolete...)
	m.awaitRounds(time.Now())
}

// deleteCopies deletes topics or queues in the standby. The mirror copies them again if the primary has them.
func (m *model) deleteCopies(names ...string) {
	if len(names) == 0 {
		return
	}
	m.giveUpCopies(names...)
	here := m.standby.look().facts
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if name == schemaTopic { // A registry that is no copy protects its topic.
			m.standby.try("topic", "alter", name, "-c", "balsa.schema.registry=false")
		}
		if here.isQueue(name) {
			m.standby.run("queue", "delete", name, "--yes", "--if-exists")
		} else {
			m.standby.deleteTopic(name)
		}
		m.forgetCopy(name)
	}
}

func (p *pairing) forgetCopy(name string) {
	for _, names := range []*[]string{&p.obsolete, &p.local, &p.shorter, &p.longer} {
		*names = without(*names, name)
	}
}

// reset has a topic copied again.
func (m *model) reset(name string) (output string, ok bool) {
	m.giveUpCopies(name)
	if output, ok = m.mirror("reset", "--topics", name, "--yes"); ok {
		m.forgetCopy(name)
		m.Saw(success("reset"))
	}
	return output, ok
}

// resetCopy resets a topic that a group reads in the standby. The group must keep its offset, or be named.
func (m *model) resetCopy() bool {
	name, group := m.anyCopy(), m.unique(kindGroup)
	m.commitIn(m.standby, group, position{name, 0, m.primary.topics[name].logs[0].end})
	out, _ := m.reset(name)
	m.standby.awaitCopy(m.primary, name)
	if !strings.Contains(out, group) && !slices.Contains(m.standby.look().facts.names(kindGroup), group) {
		m.Errorf("the reset has deleted the offset of %s without naming the group", group)
	}
	m.standby.deleteGroups(group)
	return true
}

// keepCopy keeps the copy of a deleted topic, as the manual advises. The primary then uses the name again.
func (m *model) keepCopy() bool {
	name := m.anyCopy()
	m.deleteTopic(m.primary, name)
	m.standby.awaitMirror(mirrorName, "stops "+name, topicIs(name, api.MirrorStopped))
	m.standby.run("mirror", "failover", mirrorName, "--topics", name, "--yes")
	m.drain(m.standby, name)
	m.local = append(m.local, name)
	m.createTopic(m.primary, name, false)
	if _, ok := m.mirror("status", "--wait", "--check"); ok {
		m.Fatalf("the mirror passes its check, although it does not copy the new %s", name)
	}
	return true
}

// drill lets a group of the primary read ahead in the standby, before or after its last commit in the primary.
func (m *model) drill() bool {
	group, name := m.anyOf(kindGroup, m.commit), m.anyCopy()
	at, _ := walk.Pick(m.Walk, topics{name: m.primary.topics[name]}.entries())
	ahead := position{name, at.partition, at.offset + 1}
	if m.OneIn(2) {
		m.commitIn(m.standby, group, ahead)
		m.commitIn(m.primary, group, at.position)
	} else {
		m.commitIn(m.primary, group, at.position)
		m.awaitRounds(time.Now())
		m.commitIn(m.standby, group, ahead)
	}
	m.drilled = append(m.drilled, group)
	return true
}

// mirrorBothWays lets the primary copy a topic of the standby until the next switch. Each cluster then revokes a user
// that the other one has copied, while only the mirror that could bring it back is running.
func (m *model) mirrorBothWays() bool {
	if m.opposite != "" {
		return false
	}
	user := m.anyOf(kindUser, m.createUser)
	m.awaitRounds(time.Now())
	if len(m.primary.permissions().differences(m.standby.permissions())) > 0 || len(m.settled) > 0 {
		m.replaceStandby() // The primary would rightly copy what only the standby has.
	}
	m.opposite = m.unique(kindOpposite)
	m.createTopic(m.standby, m.opposite, false)
	create := m.primary.withoutMessages("mirror", "create", oppositeName, "--from", m.standby.Nodes[0].KafkaAddr,
		"--topics", m.opposite, "-c", frequentRounds, "-c", allACLs)
	if _, ok := m.primary.try(create...); !ok {
		m.endBothWays()
		return true
	}
	m.primary.awaitCopy(m.standby, m.opposite)
	m.primary.topics[m.opposite] = m.standby.topics[m.opposite]

	m.standby.run("mirror", "pause", mirrorName)
	m.deleteUser(user)
	m.primary.awaitRounds(oppositeName, time.Now())
	m.audit()
	m.standby.run("mirror", "resume", mirrorName)
	m.revokeInStandby()
	m.Saw(sawBothWays)
	m.change(1 + m.IntN(4))
	m.checkStatus()
	return true
}

// revokeInStandby creates and deletes a user whose home is the standby. Neither cluster may keep it.
func (m *model) revokeInStandby() {
	user := m.unique(kindUser)
	m.standby.run("user", "create", user, "--generate")
	m.standby.run("acl", "allow", user, "read", "--topic", m.opposite)
	m.primary.awaitRounds(oppositeName, time.Now())
	m.primary.run("mirror", "pause", oppositeName)
	m.standby.run("user", "delete", user, "--yes")
	m.standby.removeACLs(aclsOf(user))
	m.awaitRounds(time.Now())
	m.primary.run("mirror", "resume", oppositeName)
	m.primary.awaitRounds(oppositeName, time.Now())
	for _, c := range []*cluster{m.standby, m.primary} {
		for f := range c.permissions() {
			if f.concerns(user) {
				m.Fatalf("%s has a permission that was revoked in %s: %v", c.name, m.standby.name, f)
			}
		}
	}
}

func (m *model) endBothWays() {
	if m.opposite == "" {
		return
	}
	m.primary.run("mirror", "delete", oppositeName, "--delete-topics", "--yes", "--if-exists")
	delete(m.primary.topics, m.opposite)
	m.deleteCopies(m.opposite)
	m.opposite = ""
}
