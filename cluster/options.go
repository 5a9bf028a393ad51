package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/balsa-broker/balsa/cluster/gossip"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/timing"
	"github.com/balsa-broker/balsa/cluster/trust"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment/remote"
)

// Options configures Start. NodeID, DataDir and the two listen addresses are required. Other zero values select
// defaults.
type Options struct {
	NodeID  int32
	DataDir string
	FS      vfs.FS // default: the operating system's

	// ClusterListen is the address for inter-broker traffic, and GossipListen (TCP and UDP) is the address for
	// membership. Port 0 selects a free port. Other brokers connect to the advertised addresses, and resolve host names
	// on each dial. An advertised address defaults to the listen address, which then must not be a wildcard.
	ClusterListen, ClusterAdvertise string
	GossipListen, GossipAdvertise   string
	// DNSCache is how long resolvers may keep the old address of a restarted broker. It is 0 if addresses never change.
	DNSCache time.Duration

	Join            []string // gossip addresses, retried indefinitely
	BootstrapExpect int      // size of a new cluster; 0 if this broker never bootstraps one

	// Machine, if set, creates the state machine of a local replica. A state machine that implements replica.Leading is
	// notified of leadership changes. The topic may come from stale metadata, so Machine may use only the topic's
	// immutable properties, such as the name and the setting balsa.queue.
	Machine func(t *meta.Topic, partition int32) partition.StateMachine
	// Shares, if set, creates the share group state of a local replica, under the same rules as Machine.
	Shares func(t *meta.Topic, partition int32) partition.Shares

	// OnExpired, if set, is called with the number of offsets that retention has deleted from a partition of a topic.
	OnExpired func(t *meta.Topic, offsets int64)

	// Remote is the object store for backups and tiered topics, or nil if there is none.
	Remote *remote.Client

	Rack      string
	Version   string
	Listeners []meta.Listener // advertised Kafka addresses
	// Features lists what this broker supports in addition to the features that this package defines.
	Features map[string]meta.FeatureRange

	// Config is the static configuration, which dynamic settings override (see Node.Config). Default: config.Default().
	Config *config.Broker
	// SecurityEpoch is the epoch of the meta.Security that Config reflects. Older metadata does not replace it.
	SecurityEpoch uint64
	// Opens is set if the broker was started to open a closed cluster.
	Opens bool
	// OnClosure is called when Node.Config reflects a new state of security, before the change is confirmed. It is
	// optional, and must not block.
	OnClosure func(config.Closure)

	// ServerTLS and ClientTLS return the TLS configuration for incoming and outgoing inter-broker connections (see
	// transport.Options), with the operator's certificates. The setting balsa.cluster.security decides whether they are
	// used.
	ServerTLS, ClientTLS func() *tls.Config
	// Keeper holds the credentials that the cluster issues to its brokers. Default: the result of OpenKeeper.
	Keeper *trust.Keeper

	Timing     timing.Settings
	Logger     *slog.Logger          // default: slog.Default
	Registerer prometheus.Registerer // default: none
	Now        func() time.Time      // the wall clock; default: time.Now
	// OnFailure is called in its own goroutine when terms, votes or metadata can no longer be written, or when
	// another broker has contradicted the disk. The broker must then be closed and restarted, at once if the error is
	// datadir.ErrRestart. By default nothing happens, and the local replicas stop one by one.
	OnFailure func(error)
	// DismissClients begins to close the connections of clients that do not follow the metadata to another broker, and
	// returns how many are still open. It is called repeatedly while Departing is true. By default there are none.
	DismissClients func() (remaining int)

	// MaxOpenFiles is the process's limit on open files, or 0 if it is not known. It limits how many idle replicas stay
	// awake. MaxAwake replaces the other limit, which follows from the number of cores.
	MaxOpenFiles uint64
	MaxAwake     int
	Memory       *memory.Budget // default: unlimited

	// The remaining fields are for simulations.
	//
	// Listen and Dial carry inter-broker traffic (default: TCP), and GossipTransport carries gossip (default: TCP and
	// UDP on GossipListen). BootID identifies the machine's current boot (default: the kernel's boot ID). ReserveBytes
	// is the space that the votes file and the controller's log each preallocate to keep working on a full disk
	// (default: 16 and 8 MiB). JournalFrom is how many appends must be waiting for the disk before small appends are
	// journaled (default: 4). ControllerStore is called before each write to the controller's log, and VoteStore before
	// each write of terms and votes.
	Listen          func(addr string) (net.Listener, error)
	Dial            func(ctx context.Context, addr string) (net.Conn, error)
	GossipTransport memberlist.Transport
	BootID          string
	ReserveBytes    int64
	JournalFrom     int
	JournalGrows    bool // the journal may grow even if its size is configured
	ControllerStore func()
	VoteStore       func()
}

func (o Options) withDefaults() (Options, error) {
	if o.NodeID < 0 {
		return o, errors.New("cluster: a node id is at least 0")
	}
	if o.DataDir == "" {
		return o, errors.New("cluster: no data directory")
	}
	features := map[string]meta.FeatureRange{
		meta.FeatureMetadata: {Min: meta.MetadataLevel, Max: meta.MetadataLevel},
		meta.FeatureBalsa:    {Max: meta.BalsaLevel},
	}
	maps.Copy(features, o.Features)
	o.Features = features
	if o.Memory == nil {
		o.Memory = memory.NewBudget(memory.Unlimited)
	}
	if o.FS == nil {
		o.FS = vfs.OS()
	}
	if o.Config == nil {
		o.Config = config.Default()
	}
	if err := checkSecurity(&o); err != nil {
		return o, err
	}
	if o.OnFailure == nil {
		o.OnFailure = func(error) {}
	}
	if o.DismissClients == nil {
		o.DismissClients = func() int { return 0 }
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Listen == nil {
		o.Listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	}
	for _, a := range []struct{ what, listen, advertise string }{
		{"cluster", o.ClusterListen, o.ClusterAdvertise}, {"gossip", o.GossipListen, o.GossipAdvertise},
	} {
		if err := checkAddress(a.what, a.listen, a.advertise); err != nil {
			return o, err
		}
	}
	t, c := &o.Timing, o.Config
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&t.Heartbeat, c.RaftHeartbeat())
	def(&t.Election, c.RaftElection())
	def(&t.Lease, c.RaftLeaderLease())
	def(&t.Commit, c.RaftCommit())
	// An idle follower stays in sync only because the leader resends the commit index, so the leader must resend it
	// several times within the maximum replica lag.
	lag := c.ReplicaLagTimeMax()
	t.Commit = min(t.Commit, max(lag/6, 10*time.Millisecond))
	def(&t.Repeat, min(lag/3, 10*time.Second))
	def(&t.Retention, c.RetentionCheckInterval())
	def(&t.Rebalance, c.LeaderImbalanceCheckInterval())
	o.Timing = t.WithDefaults()
	return o, nil
}

// bootstrapsUnasked reports whether the broker bootstraps a cluster on an empty disk without contacting any other.
func (o *Options) bootstrapsUnasked() bool { return o.BootstrapExpect == 1 && len(o.Join) == 0 }

// checkAddress rejects addresses that other brokers could not connect to.
func checkAddress(what, listen, advertise string) error {
	host, _, err := gossip.SplitHostPort(listen)
	if err != nil {
		return fmt.Errorf("cluster: --%s-listen %s: %w", what, listen, err)
	}
	if advertise == "" {
		if wildcard(host) {
			return fmt.Errorf("cluster: --%s-listen %s listens on every address: say with --%s-advertise which one other brokers use", what, listen, what)
		}
		return nil
	}
	host, _, err = gossip.SplitHostPort(advertise)
	if err != nil {
		return fmt.Errorf("cluster: --%s-advertise %s: %w", what, advertise, err)
	}
	if wildcard(host) {
		return fmt.Errorf("cluster: --%s-advertise %s names no address that other brokers can use", what, advertise)
	}
	return nil
}

func wildcard(host string) bool {
	if host == "" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// advertised returns the address to advertise. Port 0 is replaced by the port that was bound.
func advertised(advertise string, l net.Addr) string {
	bound := l.String()
	if advertise == "" {
		return bound
	}
	host, port, err := gossip.SplitHostPort(advertise)
	if err == nil && port == 0 {
		_, p, _ := net.SplitHostPort(bound)
		return net.JoinHostPort(host, p)
	}
	return advertise
}
