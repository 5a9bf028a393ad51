//go:build linux

package simulation

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit/simnet"
	"github.com/balsa-broker/balsa/server"
)

// Process is one run of a broker, from its start until it is killed or stopped.
type Process struct {
	server.Services

	server *server.Server
	host   *simnet.Host
	down   chan struct{} // closed when the process ends
}

func (b *Broker) kafkaAddress() string    { return b.ip() + ":9092" }
func (b *Broker) saslAddress() string     { return b.ip() + ":9093" }
func (b *Broker) rocketMQAddress() string { return b.ip() + ":9876" }
func (b *Broker) gossipAddress() string   { return b.ip() + ":7946" }

// startProcess starts the product's broker on the simulated machine.
func (b *Broker) startProcess() (*Process, error) {
	settings, err := config.NewBroker(b.settings())
	if err != nil {
		return nil, err
	}
	host := b.c.net.Host(b.ip())
	env, err := b.environment(host)
	if err != nil {
		return nil, err
	}
	logger := slog.New(b.c.watchSilence(b.c.logger.Handler())).With("on", b.ID)
	o := server.Options{Config: settings, Logger: logger, Version: "simulated"}
	s, err := server.StartIn(context.Background(), o, env)
	if err != nil {
		host.Kill(false)
		_ = env.GossipTransport.Shutdown()
		return nil, err
	}
	return &Process{Services: s.Services(), server: s, host: host, down: make(chan struct{})}, nil
}

// settings returns the static configuration of the broker's next process.
func (b *Broker) settings() map[string]string {
	o := &b.c.o
	var join []string
	for _, other := range b.c.Brokers {
		if other != b {
			join = append(join, other.gossipAddress())
		}
	}
	settings := map[string]string{
		"node.id":                fmt.Sprint(b.ID),
		"log.dirs":               b.disk.Dir(),
		"listeners":              "PLAINTEXT://" + b.kafkaAddress(),
		"balsa.amqp.listen":      b.ip() + ":5672",
		"balsa.rocketmq.listen":  b.rocketMQAddress(),
		"balsa.http.listen":      b.ip() + ":9644",
		"balsa.cluster.listen":   b.ip() + ":" + clusterPort,
		"balsa.gossip.listen":    b.gossipAddress(),
		"balsa.join":             strings.Join(join, ","),
		"balsa.bootstrap.expect": fmt.Sprint(o.Brokers),

		"balsa.flush.policy":                   o.Policy,
		"balsa.journal.bytes":                  "65536", // small, so that it fills up often
		"log.segment.bytes":                    "1048576",
		"log.roll.ms":                          "240000",
		"offsets.topic.num.partitions":         "1",
		"offsets.topic.segment.bytes":          "1048576",
		"transaction.state.log.num.partitions": "1",
	}
	if o.SASL {
		settings["listeners"] += ",SASL_PLAINTEXT://" + b.saslAddress()
		settings["balsa.cluster.security"] = "plaintext"
		settings["balsa.http.security"] = "plaintext"
		settings["allow.everyone.if.no.acl.found"] = "true"
		settings["balsa.rocketmq.listen"] = "PLAINTEXT://" + b.rocketMQAddress()
	}
	if o.Sleep != 0 {
		settings["balsa.replica.sleep.ms"] = fmt.Sprint(max(o.Sleep.Milliseconds(), 0))
	}
	maps.Copy(settings, o.Settings)
	maps.Copy(settings, b.overrides)
	return settings
}

// environment connects a process to the simulated network, disk, clock and object store.
func (b *Broker) environment(host *simnet.Host) (server.Environment, error) {
	o := &b.c.o
	gossip, err := host.Gossip(b.gossipAddress())
	if err != nil {
		return server.Environment{}, err
	}
	b.disk.FS().SetHook(b.disturb)
	env := server.Environment{
		Listen: host.Listen, Dial: host.Dial, GossipTransport: gossip, FS: b.disk.FS(), Timing: o.Timing,
		BootID: fmt.Sprintf("%d-%d", b.ID, b.boots), ReserveBytes: 1 << 20, JournalFrom: 1, JournalGrows: true,
		Now: func() time.Time { return time.Now().Add(time.Duration(b.skew.Load())) },
		ControllerStore: func() {
			time.Sleep(o.ControllerTime)
			b.awaitSyncs(boltSyncs)
		},
		VoteStore: func() { b.awaitSyncs(boltSyncs) },
	}
	if o.Disk != nil {
		env.FS = o.Disk(env.FS)
	}
	if o.Bucket != nil {
		env.Store = o.Bucket.seenBy(b, host)
	}
	return env, nil
}

// failure returns the error with which a real process would have exited by now, or nil.
func (p *Process) failure() error {
	select {
	case err := <-p.server.Failed():
		return fmt.Errorf("broker %d has failed: %w", p.Node.Self(), err)
	default:
		return nil
	}
}
