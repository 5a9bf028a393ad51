//go:build linux

package simulation

import (
	"fmt"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/cluster/datadir"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
	"github.com/balsa-broker/balsa/service/queue"
)

// declareOwned declares exclusive queues of one connection.
func (s scene) declareOwned(b *Broker, owner string, count int) {
	s.t.Helper()
	for i := range count {
		d := queue.Declare{VHost: vhost, Name: fmt.Sprint(owner, i), Exclusive: true, Owner: owner}
		_, err := queuesOf(b).DeclareQueue(s.t.Context(), d)
		s.must(err)
	}
}

func TestTemporaryQueuesAreDeletedByOneCommand(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, _ := s.roles()
		n := nodeOf(controller)
		const count = 30
		s.declareOwned(victim, "closes", count)
		s.declareOwned(victim, "stays", count)
		time.Sleep(5 * time.Second)
		before := n.Image().Version
		queuesOf(victim).ConnectionClosed("closes")
		if img := n.Image(); img.QueueCount() != count || img.Version > before+2 { // Raft's own entries count too
			s.t.Errorf("%d queues are left after %d commands", img.QueueCount(), img.Version-before)
		}
		before = n.Image().Version
		s.must(victim.Kill(false))
		time.Sleep(30 * time.Second)
		if img := n.Image(); img.QueueCount() != 0 || img.Version > before+5 { // the broker is also fenced
			s.t.Errorf("%d queues are left after %d commands", img.QueueCount(), img.Version-before)
		}
	})
}

func TestIdleTemporaryQueuesHaveNoGoroutineAndNoFile(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, owner, _ := s.roles()
		const count = 100
		s.subscribe(owner, "first", true)
		s.must(s.publish(controller))
		time.Sleep(5 * time.Second)
		synctest.Wait()
		goroutines := runtime.NumGoroutine()
		for i := range count {
			s.subscribe(owner, fmt.Sprint("q", i), true)
		}
		s.must(s.publish(controller))
		s.expectMessages(owner, "q7", 1)
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if more := runtime.NumGoroutine() - goroutines; more > count/2 {
			s.t.Errorf("%d queues have added %d goroutines", count, more)
		}
		dirs, err := owner.disk.FS().ReadDir(filepath.Join(owner.disk.Dir(), datadir.TopicsDir))
		if len(dirs) > 0 || err != nil {
			s.t.Errorf("there are %d replica directories: %v", len(dirs), err)
		}
	})
}

func TestRestartRemovesTemporaryQueuesAndTheirFiles(t *testing.T) {
	inScene(t, 3, func(s scene) {
		controller, victim, _ := s.roles()
		s.subscribe(victim, "backlog", true)
		for range 400 { // more than fits into memory
			s.must(s.publish(controller))
		}
		s.expectMessages(victim, "backlog", 400)
		files := func() int {
			list, _ := victim.disk.FS().ReadDir(filepath.Join(victim.disk.Dir(), datadir.TemporaryDir))
			return len(list)
		}
		if files() == 0 {
			s.t.Fatal("the backlog is not in a file")
		}
		s.must(victim.Kill(false))
		s.must(victim.Start())
		time.Sleep(4 * time.Second)
		if queues := nodeOf(controller).Image().QueueCount(); queues+files() > 0 {
			s.t.Errorf("%d queues and %d files are left", queues, files())
		}
	})
}

func TestPollingLoopNeedsOneCommitForEachMessage(t *testing.T) {
	inScene(t, 3, func(s scene) {
		a, b, _ := s.roles()
		s.subscribe(b, "work", false)
		const count = 50
		for range count {
			s.must(s.publish(a))
		}
		id := nodeOf(a).Image().Queue(vhost, "work").ID
		led, _ := nodeOf(a).Leader(id, 0)
		p, _ := nodeOf(s.Brokers[led.Node-1]).Partition(id, 0)
		before := p.Applied()
		for range count {
			d, c, _, err := queuesOf(a).Get(s.t.Context(), vhost, "work", "")
			s.must(err)
			c.Settle(queue.Acked, d.Number)
			time.Sleep(time.Millisecond) // the next get is on its way
		}
		time.Sleep(100 * time.Millisecond)
		if commits := p.Applied() - before; commits > count+3 {
			s.t.Errorf("%d gets and acknowledgements took %d commits", count, commits)
		}
	})
}

// Requests for many queues are lost while a link is cut. Each queue then has each confirmed message exactly once.
func TestFanOutSurvivesACutLink(t *testing.T) {
	inScene(t, 3, func(s scene) {
		gateway, victim, _ := s.roles()
		for i := range 9 {
			s.subscribe(gateway, fmt.Sprint("q", i), false)
		}
		s.subscribe(victim, "temporary", true)
		s.must(s.publish(gateway))
		const count = 20
		var confirms []outcome
		heal := s.cut(victim, gateway)
		for range count {
			confirms = append(confirms, s.send(gateway, wire.Properties{}))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		heal()
		for _, c := range confirms {
			s.must(<-c)
		}
		for i := range 9 {
			s.expectMessages(gateway, fmt.Sprint("q", i), count+1)
		}
		s.expectMessages(victim, "temporary", count+1)
	})
}
