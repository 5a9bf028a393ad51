//go:build integration

package planned

import (
	"cmp"
	"flag"
	"fmt"
	"log"
	"os"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

var rounds = flag.Int("rounds", 1, "how often a walk plays all actions")

func TestMain(m *testing.M) {
	// One walk has all actions, and its clients keep a small machine busy. The command line overrides these defaults.
	seed := cmp.Or(os.Getenv("BALSA_SEED"), "1")
	for name, value := range map[string]string{"walk.seed": seed, "walk.count": "1", "walk.parallel": "1"} {
		if err := flag.Set(name, value); err != nil {
			log.Fatalf("-%s=%s: %v", name, value, err)
		}
	}
	code := m.Run()
	harness.RemoveBuild()
	os.Exit(code)
}

// TestPrerequisites fills npm's cache, so that no download runs beside the brokers of other tests.
func TestPrerequisites(t *testing.T) { installRhea(t, t.TempDir()) }

// TestPlannedWorkDisturbsNoClient checks these properties after every step:
//   - No client's process ends, and every sender and receiver makes progress.
//   - A connection ends only when its broker restarts or --as changes, and a link only when its destination is deleted.
//   - Every AMQP 1.0 message and every request on a --confirm port gets an outcome, unless its connection ends. Only a
//     deleted destination refuses messages.
//   - Every message that was accepted or stored is received, unless its queue is deleted.
//   - Pushed messages are stored once and in order, and subscribers get them in that order. Only the end of a
//     connection causes a gap, which is no larger than the manual says.
func TestPlannedWorkDisturbsNoClient(t *testing.T) {
	p := programs{
		zeroMQ: pythonWith(t, "zmq", "python3-zmq", "zeromq_client.py"),
		amqp:   map[string][]string{"proton": pythonWith(t, "proton", "python3-qpid-proton", "proton_client.py")},
	}
	modules := t.TempDir()
	t.Run("rhea", func(t *testing.T) { p.amqp["rhea"] = installRhea(t, modules) }) // if skipped, Proton runs alone

	walk.Run(t, nil, func(w *walk.Walk) {
		s := newScene(w, p)
		actions := []walk.Action{
			action("rolling restart", s.restartAll),
			action("transfer leaders", s.transferLeaders),
			action("reassign", s.reassign),
			action("drain", s.drain),
			action("bind with another --confirm", s.changeConfirm),
			action("bind with another --as", s.changeUser),
			action("add and remove ports", s.addAndRemovePorts),
			action("delete a queue", s.deleteQueue),
			action("delete an exchange", s.deleteExchange),
		}
		deck := w.NewDeck(actions)
		for range *rounds * len(actions) {
			deck.Play()
		}
		s.finishBacklog()
		s.checkOutcomes()
	})
}

// action returns an action that is always possible. Its function calls scene.check after each step.
func action(name string, do func()) walk.Action {
	return walk.Action{Name: name, Weight: 1, Do: func() bool {
		do()
		return true
	}}
}

// restartAll follows the manual's procedure for a rolling restart.
func (s *scene) restartAll() {
	for _, i := range s.Perm(len(s.cluster.Nodes)) {
		n := s.cluster.Nodes[i]
		s.closeConnections(func(c *client) bool { return c.broker == n || c.broker == nil }, func() {
			s.Step("restart broker %d", n.ID)
			s.pace("slow")
			testkit.Must(s, n.Stop())
			testkit.Must(s, n.Start())
			s.balsa("cluster status --check --wait")
			s.pace("fast")
		})
		s.check()
	}
}

// followers returns the leader of a topic or queue, and the two other brokers in a random order.
func (s *scene) followers(topic string) (leader int32, others []int32) {
	testkit.UntilOK(s, topic+" has a leader", func() (err error) {
		leader, err = s.cluster.Leader(s.Context(), topic, 0)
		return err
	})
	for _, i := range s.Perm(len(s.cluster.Nodes)) {
		if id := int32(s.cluster.Nodes[i].ID); id != leader {
			others = append(others, id)
		}
	}
	return leader, others
}

func (s *scene) transferLeaders() {
	for _, i := range s.Perm(len(lasting)) {
		_, others := s.followers(lasting[i])
		s.balsa("partition transfer-leader %s:0 --to %d", lasting[i], others[0])
	}
	s.check()
}

// reassign takes all replicas off a broker that leads one of them, and then gives it new ones.
func (s *scene) reassign() {
	topic, _ := walk.Pick(s.Walk, lasting)
	leader, others := s.followers(topic)
	all := strings.Join(lasting, " ")
	s.balsa("partition reassign %s --to %d,%d --yes --wait", all, others[0], others[1])
	s.check()

	s.balsa("partition reassign %s --to %d,%d,%d --yes --wait", all, leader, others[0], others[1])
	s.balsa("cluster status --check --wait")
	s.check()
}

// drain moves the leaderships off a broker that has some.
func (s *scene) drain() {
	topic, _ := walk.Pick(s.Walk, lasting)
	leader, _ := s.followers(topic)
	s.balsa("cluster drain %d --wait", leader)
	s.balsa("cluster undrain %d", leader)
	s.check()
}

// changeConfirm adds or removes --confirm on the ports to whose sockets it means nothing.
func (s *scene) changeConfirm() {
	for _, e := range s.endpoints {
		if !e.requests {
			e.confirm = !e.confirm
		}
	}
	s.repeatBinds()
	s.check()
}

// changeUser changes --as, which closes the connections of all sockets, because they have no login.
func (s *scene) changeUser() {
	s.users++
	s.closeConnections(func(c *client) bool { return c.links["socket"] != nil }, s.repeatBinds)
	s.check()
}

// repeatBinds repeats the command of each endpoint, with its present options.
func (s *scene) repeatBinds() {
	var as string
	if s.users > 0 {
		as = fmt.Sprint("--as user", s.users)
	}
	for _, e := range s.endpoints {
		s.balsa("zeromq bind %d --pull %s %s", e.port, strings.Join(e.flags(), " "), as)
	}
	s.balsa("zeromq connect %s --stream readings %s", s.source, as)
}

// addAndRemovePorts changes the endpoints of a destination without changing the one that its clients use.
func (s *scene) addAndRemovePorts() {
	e, _ := walk.Pick(s.Walk, s.endpoints)
	for _, destination := range [][]string{e.destination, {"--stream", "readings"}} {
		port, err := s.cluster.BindZeroMQ(s.Context(), destination...)
		testkit.Must(s, err)
		s.Step("bound port %d with %s", port, destination)
		s.balsa("zeromq remove %d", port)
	}
	s.check()
}

func (s *scene) deleteQueue() {
	s.delete("queue", "replies")
	s.balsa("queue declare replies")
	s.check()
}

func (s *scene) deleteExchange() {
	s.delete("exchange", "news")
	s.declareNews()
	s.check()
}

// delete deletes a destination, and waits until each of its links has met a few refusals.
func (s *scene) delete(kind, name string) {
	const wanted = 3
	s.locked(func() {
		s.deleted = name
		for _, l := range s.links {
			l.refusals = 0
		}
	})
	s.balsa("%s delete %s --yes", kind, name)
	s.await(func() error {
		for _, l := range s.links {
			if l.destination == name && l.refusals < wanted {
				return fmt.Errorf("%s is deleted, but %s has met %d refusals, want %d", name, l, l.refusals, wanted)
			}
		}
		return nil
	})
}
