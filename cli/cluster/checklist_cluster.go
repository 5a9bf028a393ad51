package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// leastBrokers is the smallest number of brokers, voters and replicas that tolerates a failure.
const leastBrokers = 3

// clusterChecklist tests the items of docs/production.md that concern the whole cluster.
type clusterChecklist struct {
	adm     operations.Client
	status  *operations.Status // diagnosed
	command func(string) string
	// Unlike Kafka's metadata, this also lists the topics that the user may not describe.
	topics func() ([]api.TopicDefinition, error)
}

// clusterChecks returns the results for api.ClusterChecks.
func clusterChecks(
	ctx context.Context, adm operations.Client, r *operations.Status, command func(string) string,
) []api.Check {
	l := clusterChecklist{adm: adm, status: r, command: command}
	l.topics = sync.OnceValues(func() ([]api.TopicDefinition, error) {
		var m api.MetadataStatus
		err := adm.API().Get(ctx, "/v1/metadata", &m)
		return slices.DeleteFunc(m.Topics, isTemporary), err
	})
	results := map[string]api.Check{}
	for name, check := range map[string]func(context.Context) api.Check{
		"brokers": l.brokers, "health": l.health, "racks": l.racks, "replicas": l.replicas,
		"disk-space": l.diskSpace, "backup": l.backup, "feature-level": l.featureLevel,
	} {
		results[name] = api.Unknown("the responding broker may be out of date, because " + r.Outdated)
		if r.Outdated == "" {
			results[name] = check(ctx)
		}
	}
	return api.OrderedChecks(api.ClusterChecks, results)
}

// isTemporary reports whether a topic is a temporary queue, which is neither replicated nor backed up.
func isTemporary(t api.TopicDefinition) bool {
	queue, err := meta.ParseQueue(t.Name, t.Configs)
	return err == nil && (&meta.Topic{Queue: queue}).Temporary()
}

func (l clusterChecklist) brokers(ctx context.Context) api.Check {
	s, err := l.adm.API().Brokers(ctx)
	if err != nil {
		return unknownBecause(err)
	}
	staying, voters := 0, 0
	for _, b := range s.Brokers {
		if !b.Leaving {
			staying++
		}
		if b.Voter {
			voters++
		}
	}

	says := fmt.Sprintf("the cluster has %s and %s",
		humanize.Plural(staying, "broker"), humanize.Plural(voters, "controller voter"))
	switch {
	case s.Dev != nil:
		return api.Failed("the brokers of balsa dev share one process", "run balsa serve on three machines")
	case staying < leastBrokers:
		return api.Failed(says, "add brokers until there are three")
	case voters < leastBrokers:
		return api.Failed(says, "set balsa.controller.voters to 3 or 5, and start the brokers that are down")
	}
	return api.Passed(says)
}

func (l clusterChecklist) health(context.Context) api.Check {
	for _, f := range l.status.Diagnosis {
		if f.Trouble || f.Warning {
			return api.Failed(f.Says, l.command("cluster status"))
		}
	}
	switch down := l.down(); {
	case len(down) > 0:
		return api.Failed("not up: "+operations.BrokersText(down), l.command("cluster status"))
	case l.status.WeakEvidence != "":
		return api.Unknown(l.status.WeakEvidence)
	}
	return api.Passed("all brokers are up, and every replica is in sync")
}

func (l clusterChecklist) down() (ids []int32) {
	for _, b := range l.status.Brokers {
		if !b.Up {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// racks tests that the controller and each partition keep a majority without any one rack.
func (l clusterChecklist) racks(context.Context) api.Check {
	topics, err := l.topics()
	if err != nil {
		return unknownBecause(err)
	}

	rackOf := map[string]string{} // by broker ID
	var unlabelled []int32
	var voters []string
	for _, b := range l.status.Brokers {
		id := strconv.Itoa(int(b.ID))
		rackOf[id] = b.Rack
		if b.Rack == "" {
			unlabelled = append(unlabelled, b.ID)
		}
		if b.Voter {
			voters = append(voters, id)
		}
	}
	if len(unlabelled) > 0 {
		return api.Failed("no rack is set on "+operations.BrokersText(unlabelled), "set broker.rack to the zone")
	}
	if len(voters) == 0 {
		return api.Unknown("the controller's voters were not reported")
	}
	if needsOneRack(voters, rackOf) {
		return api.Failed("the controller would lose its majority with one rack", "spread the brokers over three racks")
	}

	// Partitions with fewer replicas fail another item.
	var exposed api.PartitionSet
	for _, t := range topics {
		for _, p := range t.Partitions {
			if len(p.Replicas) >= leastBrokers && needsOneRack(p.Replicas, rackOf) {
				exposed.Add(t.Name)
			}
		}
	}
	if exposed.Partitions > 0 {
		return api.Failed(fmt.Sprintf("%s would lose the majority with one rack, in %s",
			humanize.Plural(exposed.Partitions, "partition"), exposed.Names()), l.command("cluster rebalance"))
	}
	return api.Passed("no rack has half of the controller's voters, or half of a replicated partition")
}

// needsOneRack reports whether one rack has at least half of the members. A member is BROKER or BROKER/REPLICA.
func needsOneRack(members []string, rackOf map[string]string) bool {
	counts := map[string]int{}
	most := 0
	for _, member := range members {
		broker, _, _ := strings.Cut(member, "/")
		counts[rackOf[broker]]++
		most = max(most, counts[rackOf[broker]])
	}
	return 2*most >= len(members)
}

func (l clusterChecklist) replicas(context.Context) api.Check {
	switch s := l.status.Safety; {
	case s == nil:
		return api.Unknown("no broker has reported it, which needs Describe on the cluster")
	case s.Unknown != "":
		return api.Unknown(s.Unknown)
	case s.TooFewReplicas.Partitions > 0:
		return api.Failed(fmt.Sprintf("one stopped broker would stop the writes to %s, in %s",
			humanize.Plural(s.TooFewReplicas.Partitions, "partition"), s.TooFewReplicas.Names()),
			"lower min.insync.replicas, or run "+l.command("partition reassign TOPIC --replication-factor 3"))
	}

	// A topic's own flush policy is a deliberate choice, so it is named but does not fail the item.
	topics, err := l.topics()
	if err != nil {
		return unknownBecause(err)
	}
	var unsynced api.PartitionSet
	for _, t := range topics {
		if strings.TrimSpace(t.Configs["flush.policy"]) == "replicated" {
			unsynced.Add(t.Name)
		}
	}
	says := "every topic and durable queue accepts writes while one broker is stopped"
	if unsynced.Partitions > 0 {
		says += "; flush.policy=replicated is set on " + unsynced.Names() + ", where a power failure can lose records"
	}
	return api.Passed(says)
}

// diskSpace tests for the reserve of the sizing formula, which is a third of the data and so a quarter of the disk.
func (l clusterChecklist) diskSpace(context.Context) api.Check {
	var short, silent []int32
	for _, b := range l.status.Brokers {
		switch {
		case b.DiskFull:
			short = append(short, b.ID)
		case b.FreeBytes == nil:
			silent = append(silent, b.ID)
		case *b.FreeBytes < *b.DiskBytes/4:
			short = append(short, b.ID)
		}
	}
	switch {
	case len(short) > 0:
		return api.Failed("too little of the disk is free on "+operations.BrokersText(short),
			"enlarge the disk, shorten the retention, or add brokers")
	case len(silent) > 0:
		return api.Unknown("the free space was not reported by " + operations.BrokersText(silent))
	}
	return api.Passed("at least a quarter of each disk is free")
}

func (l clusterChecklist) backup(ctx context.Context) api.Check {
	store, err := l.adm.API().Remote(ctx)
	switch {
	case err != nil:
		return unknownBecause(err)
	case store.Location == "":
		return api.Failed("there is no backup without an object store", "set balsa.remote.url on every broker")
	}
	backups, err := l.adm.API().BackupStatus(ctx)
	if err != nil {
		return unknownBecause(err)
	}
	topics, err := l.topics()
	if err != nil {
		return unknownBecause(err)
	}
	isOfUsers := func(t api.TopicDefinition) bool { return !strings.HasPrefix(t.Name, "__") }
	return checkBackups(store, backups, slices.ContainsFunc(topics, isOfUsers), l.command)
}

// checkBackups tests the last complete backup. hasTopics says whether the cluster has more than internal topics.
func checkBackups(
	store *api.RemoteStatus, backups *api.BackupStatus, hasTopics bool, command func(string) string,
) api.Check {
	// The diagnosis finds a store that fails, and backups that are overdue, partial or damaged. It comes first, because
	// no backup can be made until the store works.
	findings := operations.DiagnoseRemote(store, backups, time.Now(), command)
	if i := slices.IndexFunc(findings, func(f operations.Finding) bool { return f.Warning }); i >= 0 {
		return api.Failed(findings[i].Says, cmp.Or(strings.Join(findings[i].Next, "; "), command("backup status")))
	}

	last, create := backups.LastComplete, command("backup create --wait")
	switch {
	case last == nil:
		return api.Failed("there is no complete backup", create)
	case time.Since(last.Time) > api.MaxBackupAge:
		return api.Failed("the last complete backup is more than 7 days old", create)
	case hasTopics && last.Topics+last.Queues == 0:
		if backups.Exclude != "" {
			create = "correct balsa.backup.topics.exclude, and run " + create
		}
		return api.Failed("the last complete backup has no topics or queues"+exclusions(last, backups), create)
	}
	if i := slices.IndexFunc(store.Brokers, func(b api.RemoteBroker) bool { return b.Warning != "" }); i >= 0 {
		return api.Failed(store.Brokers[i].Warning, "keep the backups on other machines than the brokers")
	}
	return api.Passed("the last complete backup is from " + last.Time.UTC().Format(time.RFC3339) +
		exclusions(last, backups))
}

// exclusions returns a clause about what a backup has left out, or else about what the next one will leave out.
func exclusions(last *api.Backup, backups *api.BackupStatus) string {
	switch {
	case last.ExcludedCount > 0:
		names := api.PartitionSet{Topics: last.Excluded}
		return fmt.Sprintf("; balsa.backup.topics.exclude has left out %d: %s", last.ExcludedCount, names.Names())
	case backups.Exclude != "":
		return fmt.Sprintf("; balsa.backup.topics.exclude is %q", backups.Exclude)
	}
	return ""
}

func (l clusterChecklist) featureLevel(ctx context.Context) api.Check {
	features, err := clusterFeatures(ctx, l.adm)
	if err != nil {
		return unknownBecause(err)
	}
	return checkFeatures(features, l.down(), l.command)
}

// checkFeatures tests that the last upgrade is complete. The features are those of the brokers that are not down.
func checkFeatures(features []clusterFeature, down []int32, command func(string) string) api.Check {
	for _, f := range features {
		switch {
		case len(f.Older) > 0:
			return api.Failed("an older version runs on "+operations.BrokersText(f.Older), "upgrade every broker")
		case f.Level < f.Newest:
			return api.Failed(fmt.Sprintf("%s has level %d, but the brokers support %d", f.Feature, f.Level, f.Newest),
				"when you no longer need a downgrade: "+command("feature upgrade"))
		}
	}
	switch {
	case len(down) > 0:
		return api.Unknown("the features were not reported by " + operations.BrokersText(down))
	case len(features) == 0:
		return api.Unknown("the brokers are too old to report their features")
	}
	return api.Passed("the cluster uses the newest level of every feature")
}
