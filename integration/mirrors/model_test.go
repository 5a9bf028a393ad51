//go:build integration

package mirrors

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// The events without which the model would prove nothing, besides the success of each command.
const (
	sawRefusal = "a command refuses"
	sawNamed   = "a successful command names a difference"
	sawEqual   = "a switch leaves no difference"
	sawWayBack = "a reversed mirror is reversed"
)

// TestModelOfAMirror draws changes to topics, groups, users, ACLs and queues among promotions, failovers and reversals.
// Whenever a command succeeds, the test compares both clusters as their clients see them, and the command must have
// named every difference. A command may refuse, but a switch must succeed after repairs and with --force.
//
// It uses only commands and flags that every version with mirrors has, so BALSA_BIN may name an older binary.
func TestModelOfAMirror(t *testing.T) {
	t.Parallel()
	required := []string{
		sawRefusal, sawNamed, sawEqual, sawWayBack,
		"create", "status", "verify", "promote", "promote --topics", "failover", "reverse",
	}
	walk.Run(t, required, func(w *walk.Walk) {
		m := startModel(w, "")
		afterChanges := func(command func()) func() bool {
			return func() bool {
				m.change(1 + m.IntN(6))
				command()
				return true
			}
		}
		w.Take(12, []walk.Action{
			{Weight: 3, Do: afterChanges(m.checkStatus)},
			{Weight: 1, Do: afterChanges(m.verify)},
			{Weight: 4, Do: afterChanges(m.reverse)},
			{Weight: 2, Do: afterChanges(m.failOver)},
			{Weight: 1, Do: afterChanges(m.promote)},
			{Weight: 1, Do: afterChanges(m.promoteInStages)},
		})
	})
}

// modelMirror is the name of the mirror in either direction.
const modelMirror = "m"

// model is the state of one walk. Between two actions, the standby copies the primary.
type model struct {
	*walk.Walk
	binary           string // of new clusters; empty for the one under test
	changes          *walk.Deck
	primary, standby *party
	started          int  // the number of clusters so far
	reversed         bool // the standby is the former primary
	serial           int  // makes names and values unique

	names    map[string][]string  // what the primary has, by kind
	changed  map[string]time.Time // when each thing was last changed
	reads    map[string]string    // the topic of each group's last commit
	obsolete []string             // the topics and queues that the standby must delete before it can match the primary
	// settled has the facts that the last switch has named as different, with their values in the new primary.
	settled view
	// moved has the facts about a topic that was promoted before the others. The primary no longer decides them.
	moved view
}

func startModel(w *walk.Walk, binary string) *model {
	m := &model{
		Walk: w, binary: binary,
		names: map[string][]string{}, changed: map[string]time.Time{}, reads: map[string]string{},
	}
	m.changes = w.NewDeck(m.allChanges())
	m.startPrimary()
	m.replaceStandby()
	m.binary = "" // A cluster that replaces one of these has the present version.
	return m
}

func (m *model) change(count int) {
	for range count {
		m.changes.Play()
	}
}

func (m *model) start() *party {
	m.started++
	p := startParty(m.Walk, fmt.Sprint("cluster ", m.started), m.binary)
	p.older = m.binary != ""
	return p
}

func (m *model) startPrimary() {
	m.primary = m.start()
	testkit.Must(m.T, setPassword(deadline(m.T), attach(m.T, m.primary.Cluster).admin, observer, observerPassword, 0))
	m.primary.run("acl", "allow", "ANONYMOUS", "all", "--topic", "*", "--group", "*")
	m.commit(m.newName(kindGroup))
	m.createUser(m.newName(kindUser))
	m.declareQueue(m.newName(kindQueue))
}

// replaceStandby mirrors the primary into a new cluster.
func (m *model) replaceStandby() {
	if m.standby != nil {
		m.standby.Close()
		m.primary.run("mirror", "delete", modelMirror)
	}
	m.standby, m.reversed, m.obsolete, m.settled = m.start(), false, nil, nil
	out, ok := m.mirror("create", "--from", Brokers(m.primary.Cluster),
		"-c", "mirror.metadata.refresh.interval.ms=300", "--wait")
	if ok {
		m.awaitOlderStandby()
		m.judge(claim{command: "create", output: out}, m.primary.look())
	}
}

// mirror runs a subcommand of balsa mirror in the standby.
func (m *model) mirror(command string, flags ...string) (output string, ok bool) {
	if output, ok = m.standby.try(append([]string{"mirror", command, modelMirror}, flags...)...); !ok {
		m.Saw(sawRefusal)
	}
	return output, ok
}

func (m *model) awaitMirror(what string, condition func(*api.Mirror) bool) (status *api.Mirror) {
	m.Helper()
	client := api.Client{Root: "http://" + m.standby.Nodes[0].HTTPAddr}
	eventually(m.T, what, func() (err error) {
		if status, err = client.Mirror(m.Context(), modelMirror, false); err == nil && !condition(status) {
			err = fmt.Errorf("the status is %+v", status)
		}
		return err
	})
	return status
}

// awaitRounds waits until the mirror has read the source twice after a time.
func (m *model) awaitRounds(after time.Time) {
	for range 2 {
		after = m.awaitMirror("a round begins", func(s *api.Mirror) bool { return s.Observed.After(after) }).Observed
	}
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
	m.Step("the operator deletes %v in %s (other repairs: %v)", m.obsolete, m.standby.name, thorough)
	here := m.standby.look()
	slices.Sort(m.obsolete)
	for _, name := range slices.Compact(m.obsolete) {
		if here.isQueue(name) {
			m.standby.run("queue", "delete", name, "--yes")
		} else {
			m.standby.run("topic", "delete", name, "--yes", "--if-exists")
		}
	}
	m.obsolete = nil
	if thorough {
		m.removeACLs(kadm.NewACLs().Groups().Deny("User:ANONYMOUS").DenyHosts())
		for f := range m.primary.look() {
			if f.aspect == aspectMessages {
				m.primary.run("queue", "purge", f.name, "--yes")
			}
		}
		m.primary.administer(func(ctx context.Context, admin *kadm.Client) error {
			_, err := admin.DeleteGroups(ctx, m.names[kindShare]...)
			return err
		})
		delete(m.names, kindShare)
	}
	m.awaitRounds(time.Now())
}

// expected returns what the standby must have after a switch.
func (m *model) expected() view {
	want := m.primary.look()
	maps.Copy(want, m.moved)
	return want
}

// insist runs a promotion or a reversal until it has happened, and judges its success. It returns what the standby
// should have. A command may wait for an obstacle instead of refusing, so the first attempts have a time limit.
func (m *model) insist(c claim, done func(*api.Mirror) bool, args ...string) (want view) {
	for attempt := range 2 {
		want = m.expected()
		var ok bool
		if c.output, ok = m.mirror(args[0], slices.Concat(args[1:], []string{"--wait", "--timeout", "8s"})...); ok {
			m.judge(c, want)
			return want
		}
		if m.cancel(done) {
			return want
		}
		if attempt == 0 {
			m.repair(!m.OneIn(3))
		}
	}
	c.command += " --force"
	c.output = m.standby.run(slices.Concat([]string{"mirror"}, args, []string{modelMirror, "--wait", "--force"})...)
	m.judge(c, want)
	return want
}

// cancel ends a promotion that is waiting. It reports whether the promotion has happened in spite of that.
func (m *model) cancel(done func(*api.Mirror) bool) (tooLate bool) {
	waits := func(s *api.Mirror) bool {
		return s.State == api.MirrorPromoting ||
			slices.ContainsFunc(s.Topics, func(t api.MirrorTopic) bool { return t.State == api.MirrorPromoting })
	}
	if waits(m.awaitMirror("read the status", func(*api.Mirror) bool { return true })) {
		m.mirror("cancel")
	}
	return done(m.awaitMirror("the promotion ends", func(s *api.Mirror) bool { return !waits(s) && !s.Reversing }))
}

func isPromoted(s *api.Mirror) bool { return s.State == api.MirrorPromoted }

// swap makes the standby the primary. old is what the former primary had.
func (m *model) swap(old view) {
	m.primary, m.standby, m.reversed = m.standby, m.primary, true
	now := m.primary.look()
	m.settled, m.moved = view{}, nil
	for _, f := range old.differences(now) {
		m.settled[f] = now[f]
		if f.aspect == aspectArguments || (strings.HasPrefix(f.name, kindTopic) && f.about == "") {
			m.obsolete = append(m.obsolete, f.name)
		}
	}
	if len(m.settled) == 0 {
		m.Saw(sawEqual)
	}
	for _, kind := range []string{kindTopic, kindGroup, kindShare, kindUser, kindQueue} {
		m.names[kind] = now.names(kind)
	}
	m.names[kindTopic] = slices.DeleteFunc(m.names[kindTopic], now.isQueue)
}

// regainStandby swaps the roles after a promotion or a failover. The former primary follows, or is replaced.
func (m *model) regainStandby(old view, follow bool) {
	if follow {
		_, follow = m.mirror("reverse", "--wait", "--force")
	}
	m.swap(old)
	if !follow {
		m.replaceStandby()
	}
}

func (m *model) reverse() {
	m.anyTopic() // A reversal needs one.
	old := m.insist(claim{command: "reverse"}, isPromoted, "reverse")
	if m.reversed {
		m.Saw(sawWayBack)
	}
	m.swap(old)
	// A cancellation that came too late leaves the former primary closed.
	if m.awaitMirror("read the status", func(*api.Mirror) bool { return true }).State == api.MirrorClosed {
		m.primary.run("mirror", "reverse", modelMirror, "--wait", "--force")
	}
}

func (m *model) promote() {
	m.regainStandby(m.insist(claim{command: "promote"}, isPromoted, "promote"), m.OneIn(2))
}

// promoteInStages promotes one topic, locks its applications out of the primary, and then promotes the rest.
func (m *model) promoteInStages() {
	m.repair(false)
	topic := m.anyTopic()
	m.primary.run("acl", "allow", "application", "write", "--topic", topic)
	concerns := func(f fact) bool { return f.name == topic || f.about == topic }
	isOpen := func(s *api.Mirror) bool {
		return slices.ContainsFunc(s.Topics, func(t api.MirrorTopic) bool {
			return t.Name == topic && t.State == api.MirrorPromoted
		})
	}
	m.moved = m.insist(claim{command: "promote --topics", covers: concerns}, isOpen, "promote", "--topics", topic)
	maps.DeleteFunc(m.moved, func(f fact, _ string) bool { return f.name != topic })
	m.forget(kindTopic, topic)
	m.removeACLs(kadm.NewACLs().Topics(topic).Allow().AllowHosts())
	m.did(topic, "loses its ACLs")
	m.regainStandby(m.insist(claim{command: "promote"}, isPromoted, "promote"), false)
}

// failOver kills the primary, sometimes directly after further changes.
func (m *model) failOver() {
	m.awaitRounds(time.Now().Add(time.Second).Truncate(time.Second)) // The command prints whole seconds.
	m.change(m.IntN(3))
	want := m.primary.look()
	m.Step("%s is killed", m.primary.name)
	m.primary.Close()
	if m.OneIn(3) {
		m.Step("%s restarts", m.standby.name)
		testkit.Must(m.T, m.standby.Nodes[0].Stop())
		testkit.Must(m.T, m.standby.Start(deadline(m.T)))
	}
	out := m.standby.run("mirror", "failover", modelMirror, "--yes")
	m.judge(claim{command: "failover", output: out, covers: m.coveredByFailover(out)}, want)
	returns := !m.OneIn(3)
	if returns {
		m.Step("%s returns", m.primary.name)
		testkit.Must(m.T, m.primary.Start(deadline(m.T)))
	}
	m.regainStandby(want, returns)
}
