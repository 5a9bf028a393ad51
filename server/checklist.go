package server

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/hostaddr"
	"github.com/balsa-broker/balsa/internal/humanize"
	"github.com/balsa-broker/balsa/internal/memory"
)

// This file tests the items of docs/production.md that concern one broker, except for those on security.

const (
	productionFiles    = 65_536
	productionReplicas = 3
	maxClockOffset     = time.Second
	maxScrapeAge       = 5 * time.Minute
)

// CheckMachine tests api.MachineChecks for a broker that would run like the calling process. A memoryLimit of 0 selects
// that of the machine or container.
func CheckMachine(ctx context.Context, b *config.Broker, memoryLimit int64) []api.Check {
	m := newProcessMemory(memoryLimit, availableMemory(), 1)
	return api.OrderedChecks(api.MachineChecks, machineChecks(ctx, b, m))
}

// checklist provides /v1/checklist. Unlike CheckMachine, it sees the dynamic settings and the broker's real limits.
func (s *Server) checklist(ctx context.Context, scraped time.Time) []api.Check {
	results := machineChecks(ctx, s.config(), s.o.Memory)
	results["cluster-security"] = checkClusterSecurity(s.keeper.Stage())
	results["clock"] = checkClock(s.node.Load())
	results["client-security"] = s.withZeroMQDoors(results["client-security"])
	results["monitoring"] = checkMonitoring(scraped)
	return api.OrderedChecks(api.BrokerChecks, results)
}

func machineChecks(ctx context.Context, b *config.Broker, m *ProcessMemory) map[string]api.Check {
	results := map[string]api.Check{
		"addresses":       checkAddresses(ctx, b),
		"data-directory":  checkFileSystem(b.DataDir()),
		"memory":          checkMemory(m.brokerHeap()),
		"open-files":      checkOpenFiles(raiseFileLimit()),
		"topic-defaults":  checkTopicDefaults(b),
		"backup-schedule": checkBackupSchedule(b),
	}
	maps.Copy(results, securityChecks(b))
	return results
}

func checkAddresses(ctx context.Context, b *config.Broker) api.Check {
	a, err := AddressesOf(b)
	if err != nil {
		return api.Unknown(err.Error())
	}

	// One Kafka listener for other machines is enough, because another may serve local tools.
	var local []string
	if !slices.ContainsFunc(a.Kafka, func(l Listener) bool { return !hostaddr.IsLoopback(l.Advertise) }) {
		local = append(local, "advertised.listeners")
	}
	if hostaddr.IsLoopback(cmp.Or(a.Cluster, b.ClusterListen())) {
		local = append(local, "balsa.cluster.advertise")
	}
	if hostaddr.IsLoopback(cmp.Or(a.Gossip, b.GossipListen())) {
		local = append(local, "balsa.gossip.advertise")
	}
	offered := clientAddresses(b, a.Kafka)
	for _, o := range offered {
		if hostaddr.IsLoopback(o.address) && !slices.Contains(local, o.setting) {
			local = append(local, o.setting)
		}
	}
	if len(local) > 0 {
		return api.Failed("a loopback address is advertised, which other machines cannot reach",
			"listen on an address of the network, and give it in "+strings.Join(local, ", "))
	}

	// A host name can hide a loopback address.
	const hidden = "an advertised host name resolves to a loopback address"
	if warnings := LoopbackNames(ctx, b, net.DefaultResolver.LookupNetIP); len(warnings) > 0 {
		return api.Failed(hidden, warnings[0])
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, o := range offered {
		// A name that only the clients can resolve is no fault.
		host := hostaddr.Name(o.address)
		found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if len(found) > 0 && !slices.ContainsFunc(found, func(ip netip.Addr) bool { return !ip.IsLoopback() }) {
			return api.Failed(hidden, "correct "+host+" in /etc/hosts, or give an IP address in "+o.setting)
		}
	}
	return api.Passed("clients and brokers are not given loopback addresses")
}

// clientAddress is an advertised address, and the setting that changes it.
type clientAddress struct{ address, setting string }

// clientAddresses returns what the Kafka and RocketMQ listeners advertise to clients on other machines.
func clientAddresses(b *config.Broker, kafka []Listener) (all []clientAddress) {
	add := func(listen, advertise, setting string) {
		translated := b.AdvertiseMode() == config.AdvertisePod && hostaddr.Name(advertise) == "127.0.0.1"
		if !hostaddr.IsLoopback(listen) && !translated {
			all = append(all, clientAddress{advertise, setting})
		}
	}
	for _, l := range kafka {
		add(l.Listen, l.Advertise, "advertised.listeners")
	}
	gateways, _ := b.RocketMQListeners()
	for _, l := range gateways {
		add(l.Address, net.JoinHostPort(l.AdvertisedHost, l.AdvertisedPort), "balsa.rocketmq.advertise")
	}
	return all
}

// checkFileSystem tests the file system on which the directory is, or would be created.
func checkFileSystem(dir string) api.Check {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return api.Unknown(err.Error())
	}
	switch kind, err := fileSystemOf(dir); {
	case err != nil:
		return api.Unknown(err.Error())
	case kind == "ext4" || kind == "XFS":
		return api.Passed("the data directory is on " + kind)
	default:
		return api.Failed("the data directory is on "+kind,
			"set log.dirs to a directory on ext4 or XFS, on a local disk or a block volume")
	}
}

// checkMemory tests the memory that the Go runtime may use for one broker.
func checkMemory(heap int64) api.Check {
	says := "the memory limit leaves a heap of " + humanize.Bytes(heap)
	switch {
	case heap > memory.Unlimited/2:
		return api.Unknown("the memory of the machine is not known")
	case heap < heapWithin(leastMemory):
		return api.Failed(says,
			"raise the container's limit and --memory-limit to at least "+humanize.Bytes(leastMemory))
	}
	return api.Passed(says)
}

func checkOpenFiles(limit uint64, err error) api.Check {
	says := fmt.Sprintf("the process may open %d files", limit)
	switch {
	case err != nil:
		return api.Unknown("the limit is not known: " + err.Error())
	case limit < productionFiles:
		return api.Failed(says, fmt.Sprintf("raise LimitNOFILE or ulimit -n to at least %d", productionFiles))
	}
	return api.Passed(says)
}

// checkTopicDefaults tests the settings for topics that do not exist yet, including the internal ones.
func checkTopicDefaults(b *config.Broker) api.Check {
	var weak []string
	for name, factor := range map[string]int16{
		"default.replication.factor":               b.DefaultReplicationFactor(),
		"offsets.topic.replication.factor":         b.OffsetsTopicReplicationFactor(),
		"transaction.state.log.replication.factor": b.TransactionTopicReplicationFactor(),
	} {
		if factor > 0 && factor < productionReplicas {
			weak = append(weak, fmt.Sprintf("%s=%d", name, factor))
		}
	}

	// A topic needs one replica more than its minimum. The topics of offsets and locks inherit min.insync.replicas.
	replicas := func(factor int16) int {
		if factor <= 0 {
			factor = b.DefaultReplicationFactor()
		}
		return max(int(factor), productionReplicas)
	}
	fewest := min(replicas(b.DefaultReplicationFactor()), replicas(b.OffsetsTopicReplicationFactor()))
	if n := b.MinInsyncReplicas(); n >= fewest {
		weak = append(weak, fmt.Sprintf("min.insync.replicas=%d", n))
	}
	if n := b.TransactionTopicMinInsync(); n >= replicas(b.TransactionTopicReplicationFactor()) {
		weak = append(weak, fmt.Sprintf("transaction.state.log.min.isr=%d", n))
	}
	if policy, _ := b.Get("balsa.flush.policy"); policy != "fsync" {
		weak = append(weak, "balsa.flush.policy="+policy)
	}

	if len(weak) > 0 {
		slices.Sort(weak)
		return api.Failed("a failure can stop new topics or lose their records, because of "+strings.Join(weak, ", "),
			"remove these settings, so that their defaults apply")
	}
	return api.Passed("by default, topics have at least three replicas and sync their writes")
}

func checkBackupSchedule(b *config.Broker) api.Check {
	switch {
	case b.RemoteURL() == "":
		return api.Failed("no object store is configured", "set balsa.remote.url")
	case b.BackupInterval() <= 0:
		return api.Failed("scheduled backups are disabled", "remove the setting balsa.backup.interval.ms")
	case b.BackupInterval() > api.MaxBackupAge:
		return api.Failed("backups are scheduled more than 7 days apart", "lower balsa.backup.interval.ms")
	}
	return api.Passed("a backup is scheduled every " + b.BackupInterval().String())
}

// checkClock compares the broker's clock with those of the others. The node is nil while the broker starts.
func checkClock(n *cluster.Node) api.Check {
	if n == nil {
		return api.Unknown(errStarting.Error())
	}
	others := 0
	for id := range n.Image().Brokers {
		if id != n.Self() && n.Alive(id) {
			others++
		}
	}
	offset, distrust := n.Clock()
	switch {
	case others == 0:
		return api.Unknown("no other broker is up to compare the clock with")
	case offset.Abs() > maxClockOffset:
		difference := offset.Abs().Round(time.Second / 10)
		return api.Failed("the clock differs from the others by "+difference.String(), "run NTP")
	case distrust != nil:
		return api.Unknown(distrust.Error())
	}
	return api.Passed("the clock is within a second of the brokers' median")
}

func checkMonitoring(scraped time.Time) api.Check {
	if time.Since(scraped) > maxScrapeAge {
		return api.Failed("/metrics has not been read in the last five minutes",
			"let Prometheus scrape every broker, and load deploy/prometheus/alerts.yml")
	}
	return api.Passed("/metrics was read in the last five minutes")
}
