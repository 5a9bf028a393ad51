//go:build linux

package simulation

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/amqp"
	"github.com/balsa-broker/balsa/backup"
	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/coordinator"
	"github.com/balsa-broker/balsa/coordinator/group"
	"github.com/balsa-broker/balsa/coordinator/txn"
	"github.com/balsa-broker/balsa/internal/simnet"
	"github.com/balsa-broker/balsa/kafka"
	"github.com/balsa-broker/balsa/keeper"
	clientports "github.com/balsa-broker/balsa/listener"
	"github.com/balsa-broker/balsa/queue"
)

// Process is one run of a broker, from its start until it is killed or stopped.
type Process struct {
	Broker *Broker
	Host   *simnet.Host
	Node   *cluster.Node
	Groups *group.Coordinator
	Now    func() time.Time // the broker's wall clock, which may be wrong
	Logger *slog.Logger

	// These fields are nil unless Options.Bucket is set.
	Backups *backup.Service
	Keeper  *keeper.Keeper

	txn     *txn.Coordinator // nil unless Options.Kafka is set
	queues  *queue.Service
	started atomic.Pointer[cluster.Node] // Node, for code that may run while the node is starting
	tenants []coordinator.Tenant
}

// Process returns the running process, or nil.
func (b *Broker) Process() *Process {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.process
}

// newProcess creates the coordinators, which must exist before the node.
func (b *Broker) newProcess(host *simnet.Host, now func() time.Time) *Process {
	p := &Process{Broker: b, Host: host, Now: now, Logger: b.c.logger.With("on", b.ID)}
	settings := func() *config.Broker { return b.c.o.config }
	groups := group.Options{Config: settings, Now: now, Logger: p.Logger}
	if b.c.o.Kafka {
		p.txn = txn.New(txn.Options{Config: settings, Now: now, Logger: p.Logger})
		p.tenants = append(p.tenants, p.txn.Tenant())
		groups.Transactions = p.txn
	}
	p.Groups = group.New(groups)
	p.tenants = append(p.tenants, p.Groups)
	return p
}

// start starts the services that run on the node. The result stop ends them in the reverse order.
func (p *Process) start(n *cluster.Node) (stop func(), err error) {
	p.Node = n
	p.started.Store(n)
	for _, t := range p.tenants {
		t.Attach(n)
	}
	var stops []func()
	if p.txn != nil {
		stopKafka, err := p.serveKafka()
		if err != nil {
			return nil, err
		}
		p.txn.Start(n)
		stops = append(stops, p.txn.Close, stopKafka)
	}
	if n.Remote() != nil {
		stops = append(stops, p.startBackups())
	}
	if services := p.Broker.c.o.Services; services != nil {
		stops = append(stops, services(p))
	}
	return func() {
		for _, stop := range slices.Backward(stops) {
			stop()
		}
	}, nil
}

// serveKafka starts the Kafka and AMQP servers. As in a real broker, their port opens once the node can serve clients.
func (p *Process) serveKafka() (stop func(), err error) {
	n := p.Node
	ports := clientports.New(clientports.Options{Config: n.Config, Image: n.Image, Logger: p.Logger})
	server, err := kafka.New(kafka.Options{
		Node: n, Listener: ports, Config: n.Config, Logger: p.Logger, Now: p.Now, Groups: p.Groups, Txn: p.txn,
	})
	if err != nil {
		return nil, err
	}
	queues, err := amqp.New(amqp.Options{Queues: p.queues, Cluster: p.queues, Listener: ports, Logger: p.Logger})
	if err != nil {
		return nil, err
	}
	n.OnForwarded(server.ServeBroker)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer func() { _ = server.Close(ctx) }() // The context has ended, so open requests are cut off.
		defer func() { _ = queues.Close(ctx) }()
		for n.Serves() != nil && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		// Listen fails only if the process has been killed.
		if socket, err := p.Host.Listen(p.Broker.kafkaAddress()); err == nil {
			defer ports.Listen(socket, "PLAINTEXT", server.Protocol(), queues.Protocol()).Close()
		}
		<-ctx.Done()
	}()
	return cancel, nil
}

func (b *Broker) kafkaAddress() string { return b.ip() + ":9092" }
