//go:build integration

package planned

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file sets up the cluster and its clients. Every broker has clients of every kind.
//
//	pushed    stream    PUSH sockets that connect, and SUB sockets
//	readings  stream    a PUSH socket that binds
//	tasks     queue     a backlog that the test keeps up, and PULL workers
//	orders    queue     REQ sockets on a port with --confirm, and REP workers on another port
//	calls     queue     REQ sockets, and REP workers that reply with the request
//	jobs      queue     AMQP 1.0 senders and receivers
//	replies   queue     the same; it is deleted and declared again
//	news      exchange  AMQP 1.0 senders; it routes to jobs, and is deleted and declared again

// lasting lists the topics and queues that are never deleted.
var lasting = []string{"pushed", "readings", "tasks", "orders", "calls", "jobs"}

// programs has the commands that start clients.
type programs struct {
	zeroMQ []string
	amqp   map[string][]string // by library
}

// scene is a cluster with its clients, for one seed.
type scene struct {
	*walk.Walk
	cluster   *harness.Cluster
	endpoints []*endpoint
	source    string // the address of the PUSH socket that binds
	users     int    // how often --as has changed
	clients   []*client
	links     []*link

	background sync.WaitGroup // the goroutines that end with the test's context

	mu        sync.Mutex      // guards the fields below, and what the clients have printed
	fault     error           // the first broken promise that a background goroutine has seen
	delivered map[string]bool // the IDs that any receiver has got
	streams   map[string]*stream
	backlog   backlog
	deleted   string // the destination that the current step has deleted, until its checks have passed
}

// endpoint is a ZeroMQ port.
type endpoint struct {
	port        int
	destination []string // the flag that names it
	confirm     bool
	// requests means that REQ sockets use the port, so that --confirm must stay as it is.
	requests bool
}

func (e *endpoint) flags() []string {
	if e.confirm {
		return append(slices.Clone(e.destination), "--confirm")
	}
	return e.destination
}

func newScene(w *walk.Walk, p programs) *scene {
	s := &scene{Walk: w, delivered: map[string]bool{}, streams: map[string]*stream{}}
	s.cluster = harness.StartForTest(w.T, harness.Options{Nodes: 3}, (*harness.Cluster).AllowZeroMQ)
	w.Cleanup(s.background.Wait)

	// The queues have no retries, which a long walk could use up.
	s.balsa("topic create pushed readings --partitions 1")
	s.balsa("queue declare tasks orders calls jobs replies")
	s.declareNews()
	s.follow("pushed")
	s.follow("readings")
	s.keepBacklog()

	s.startZeroMQ(p.zeroMQ)
	for library, command := range p.amqp {
		for _, n := range s.cluster.Nodes {
			s.start(append(slices.Clone(command), "session"), fmt.Sprint(library, "-", n.ID), n.KafkaAddr, n,
				&link{name: "to-jobs", destination: "jobs", kind: confirms},
				&link{name: "to-replies", destination: "replies", kind: confirms},
				&link{name: "to-news", destination: "news", kind: confirms},
				&link{name: "from-jobs", destination: "jobs", kind: consumes},
				&link{name: "from-replies", destination: "replies", kind: consumes})
		}
	}
	s.check()
	return s
}

func (s *scene) startZeroMQ(command []string) {
	socket := func(role, destination string, kind linkKind, address string, n *harness.Node) {
		name := role + "-" + destination
		if n != nil {
			name += fmt.Sprint("-", n.ID)
		}
		s.start(append(slices.Clone(command), role), name, address, n,
			&link{name: "socket", destination: destination, kind: kind})
	}
	onEachBroker := func(role string, e *endpoint, kind linkKind) {
		for _, n := range s.cluster.Nodes {
			socket(role, e.destination[1], kind, n.ZeroMQAddr(e.port), n)
		}
	}

	pushed := s.bind(endpoint{destination: []string{"--stream", "pushed"}})
	tasks := s.bind(endpoint{destination: []string{"--queue", "tasks"}})
	orders := s.bind(endpoint{destination: []string{"--queue", "orders"}, confirm: true, requests: true})
	orderWorkers := s.bind(endpoint{destination: []string{"--queue", "orders"}})
	service := s.bind(endpoint{destination: []string{"--queue", "calls"}, requests: true})
	ports, err := harness.FreePorts(1)
	testkit.Must(s, err)
	s.source = fmt.Sprint("tcp://127.0.0.1:", ports[0])
	s.balsa("zeromq connect %s --stream readings", s.source)

	socket("source", "readings", pushes, s.source, nil)
	onEachBroker("pusher", pushed, pushes)
	onEachBroker("subscriber", pushed, subscribes)
	onEachBroker("puller", tasks, pulls)
	onEachBroker("confirmed", orders, confirms)
	onEachBroker("replier", orderWorkers, consumes)
	onEachBroker("caller", service, calls)
	onEachBroker("replier", service, consumes)
}

func (s *scene) bind(e endpoint) *endpoint {
	var err error
	e.port, err = s.cluster.BindZeroMQ(s.Context(), e.flags()...)
	testkit.Must(s, err)
	s.endpoints = append(s.endpoints, &e)
	return &e
}

func (s *scene) declareNews() {
	s.balsa("exchange declare news --type fanout")
	s.balsa("exchange bind news jobs")
}

// balsa runs a command that must succeed.
func (s *scene) balsa(format string, args ...any) {
	s.Helper()
	s.Command("cluster", s.cluster, strings.Fields(fmt.Sprintf(format, args...))...)
}

// report makes the walk fail at its next check, unless err is nil. Any goroutine may call it.
func (s *scene) report(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fault == nil {
		s.fault = err
	}
}

// locked calls f with s.mu held.
func (s *scene) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// stream is what a Kafka consumer has read from a stream.
type stream struct {
	ids       []string
	positions map[string]int // in ids
}

// follow reads a stream until the test ends.
func (s *scene) follow(topic string) {
	consumer, err := s.cluster.Client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	testkit.Must(s, err)
	log := &stream{positions: map[string]int{}}
	s.streams[topic] = log

	s.background.Go(func() {
		defer consumer.Close()
		for s.Context().Err() == nil {
			// The client retries by itself. If it cannot, the checks miss the stream's messages.
			for r := range consumer.PollFetches(s.Context()).RecordsAll() {
				s.report(s.recordStored(log, string(r.Value)))
			}
		}
	})
}

func (s *scene) recordStored(log *stream, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first, ok := log.positions[id]; ok {
		return fmt.Errorf("%s was sent once, but is stored as record %d and as record %d", id, first, len(log.ids))
	}
	log.positions[id] = len(log.ids)
	log.ids = append(log.ids, id)
	return nil
}
