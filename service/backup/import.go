package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

const (
	minInsync = "min.insync.replicas"
	// storeComponent has the runtime parameters that describe one cluster's use of the object store.
	storeComponent = "object-store"
)

// metadataImport turns the image of a backup into commands for this cluster.
type metadataImport struct {
	importOptions
	node     *cluster.Node
	manifest *manifest
	backup   *meta.Image
	table    table
	target   *meta.Image
	brokers  int // those that can get replicas; for a whole cluster also those that are down

	settings map[string]*string // the dynamic settings to restore
	config   *config.Broker     // this broker's settings after that
	defaults map[string]string  // see originalDefaults

	ownFactors []meta.Parameter // must be set before the topics are created; see planGrowth

	// These lists say how the result differs from the backup.
	fewerReplicas, lowerMinimum, mirrored, keptSettings, withEndpoints []string
	otherPolicy, limited                                               []string // see comparePolicies
	keptDefaults                                                       map[string]bool
}

type importOptions struct {
	alone     bool // one topic or virtual host is restored, and not a whole cluster
	wholeTeam bool // see restoreRecord.WholeTeam
	renamed   bool
	holds     bool
	started   time.Time
}

func newImport(node *cluster.Node, b backupContents, o importOptions) *metadataImport {
	im := &metadataImport{
		importOptions: o, node: node, backup: b.image, table: b.table, target: node.Image(), config: node.Config(),
		manifest: b.manifest, keptDefaults: map[string]bool{},
	}
	for id := range im.target.Brokers {
		// One topic can be restored during an outage. It is placed only once, so the notes report a lower factor.
		if !im.target.Draining(id) && (!o.alone || im.usable(id)) {
			im.brokers++
		}
	}
	if !o.alone {
		im.importSettings()
	}
	im.defaults = originalDefaults(b.manifest, b.image, im.config)
	return im
}

func (im *metadataImport) usable(broker int32) bool {
	return im.target.Unfenced(broker) && im.node.Alive(broker)
}

// importMetadata creates everything that the backup of a whole cluster defines. It can be repeated after a failure.
// Users and ACLs come first, so that no topic is ever unprotected.
func (rs *restorer) importMetadata(ctx context.Context, target *meta.Image) error {
	r := target.Restore
	b, err := rs.env.catalog.openContents(ctx, r)
	if err != nil {
		return err
	}
	o := importOptions{holds: recordOf(target, r.ID).Hold, started: time.UnixMilli(r.Started)}
	img, im := b.image, newImport(rs.env.node, b, o)
	placed, err := im.topicCommands(r.ID)
	if err != nil {
		return err
	}
	if err := rs.env.changeParameters(ctx, im.ownFactors...); err != nil {
		return err
	}
	topics := make([]meta.Command, len(placed))
	for i := range placed {
		topics[i] = placed[i]
	}
	definitions := img.Definitions(im.target, storeComponent)
	if recordOf(target, r.ID).ReplacesPasswords {
		definitions = slices.Insert(definitions, 0, passwordCommands(img, im.target))
	}
	settings := []meta.Command{meta.SetBrokerConfigs{Node: -1, Set: im.settings}}
	for _, step := range append(definitions, settings, topics) {
		if err := cmp.Or(rs.env.node.Metadata.Change(ctx, step...)...); err != nil {
			return err
		}
	}
	if err := rs.appointAdministrators(ctx, img); err != nil {
		return err
	}
	var bindings []meta.Command
	for _, bind := range img.AllBindings() {
		bindings = append(bindings, bind)
	}
	for _, err := range rs.env.node.Metadata.Change(ctx, bindings...) {
		if err != nil && !errors.Is(err, meta.ErrNotFound) { // a user may have deleted a restored queue already
			return err
		}
	}
	if err := rs.env.node.Lease.Everywhere(ctx); err != nil {
		return err
	}
	return rs.advance(ctx, r, meta.RestoreLoading)
}

// topicCommands places the topics that the restore with the given ID has not created yet. They keep their IDs, to which
// group offsets and bindings refer.
func (im *metadataImport) topicCommands(restore string) (commands []meta.RestoreTopic, err error) {
	// The draft only counts the replicas on each broker, so it needs neither virtual hosts nor real names.
	placed := im.target.WithTopics() // a private copy
	placed.Restore = nil
	draft := meta.NewDraft(placed)
	disks := im.node.Disks()
	for t := range im.backup.Topics() {
		if !included(t) || (im.target.Restore.Running() && im.target.Restore.Created(t.ID)) {
			continue
		}
		factor, configs := im.adapt(t)
		nodes, err := meta.Place(draft.Image(), len(t.Partitions), int(factor), im.usable, disks)
		if err == nil {
			_, err = draft.Apply(meta.CreateTopic{ID: t.ID, Name: t.ID.String(), Partitions: nodes})
		}
		if err != nil {
			return nil, fmt.Errorf("placing topic %s: %w", t.Name, err)
		}
		create := meta.CreateTopic{ID: t.ID, Name: t.Name, Internal: t.Internal, Partitions: nodes, Configs: configs}
		im.planGrowth(t, &create)
		commands = append(commands, meta.RestoreTopic{Restore: restore, Topic: create, From: t.ID, Stored: im.stored(t)})
	}
	return commands, nil
}

// chosenFactor returns the replication factor that a topic of the backup had, or to which it was growing back.
func (im *metadataImport) chosenFactor(t *meta.Topic) int {
	return max(len(t.Partitions[0].Replicas), im.backup.OwnFactor(t))
}

// planGrowth lets a topic of the backup gain replicas when the cluster grows, if it follows the default factor or is
// created with fewer replicas than its own.
func (im *metadataImport) planGrowth(t *meta.Topic, create *meta.CreateTopic) {
	create.DefaultFactor = t.DefaultFactor && im.backup.OwnFactor(t) == 0
	factor := im.chosenFactor(t)
	kept := im.target.Feature(meta.FeatureBalsa) >= meta.KeptLevel
	if !create.DefaultFactor && len(create.Partitions[0]) < factor && kept {
		create.DefaultFactor = true
		im.ownFactors = append(im.ownFactors, meta.OwnFactorParameter(create.ID, factor))
	}
}

// stored reports for each partition whether the backup has a log for it.
func (im *metadataImport) stored(t *meta.Topic) (stored []bool) {
	for _, p := range t.Partitions {
		e := im.table[meta.PartitionKey{Topic: t.ID, Partition: p.ID}]
		stored = append(stored, e != nil && e.Last > 0)
	}
	return stored
}

// adapt returns the replication factor and the settings with which a topic works on this cluster's brokers.
func (im *metadataImport) adapt(t *meta.Topic) (factor int16, configs map[string]string) {
	had := im.chosenFactor(t)
	replicas := min(had, max(im.brokers, 1))
	configs = map[string]string{}
	maps.Copy(configs, t.Configs)
	if !t.Internal {
		im.keepDefaults(configs)
		im.hold(t, configs)
	}
	maps.DeleteFunc(configs, func(name, _ string) bool { return strings.Contains(name, ".replication.throttled.") })
	if configs[config.ZeroMQEndpoints] != "" {
		im.withEndpoints = append(im.withEndpoints, t.Name)
	}
	delete(configs, config.ZeroMQEndpoints)
	if t.Mirrored() {
		im.mirrored = append(im.mirrored, t.Name)
	}
	if replicas == had {
		return int16(replicas), configs
	}
	im.fewerReplicas = append(im.fewerReplicas, t.Name)
	minimum, err := strconv.Atoi(configs[minInsync])
	if err != nil {
		minimum = im.config.MinInsyncReplicas()
	}
	if minimum > replicas {
		configs[minInsync] = strconv.Itoa(replicas)
		im.lowerMinimum = append(im.lowerMinimum, t.Name)
	}
	return int16(replicas), configs
}

// notes describes how the commands that were built so far differ from the backup.
func (im *metadataImport) notes() (notes []string) {
	for _, n := range []struct {
		names  []string
		format string
	}{
		{im.fewerReplicas, "These topics get fewer replicas than they had, because too few brokers are available: %s."},
		{im.lowerMinimum, "These topics get a lower min.insync.replicas, so that they accept writes: %s."},
		{im.mirrored, "Mirrors are not restored. These topics become ordinary, writable topics: %s."},
		{im.withEndpoints, "ZeroMQ endpoints are not restored. Add them again for these topics: %s."},
		{im.otherPolicy, "Warning: another policy than in the backup applies to these queues: %s."},
		{im.limited, "Warning: these queues have a lower length limit here, which drops or dead-letters their oldest " +
			"messages unless they are on hold: %s. Correct the policy before `balsa backup resume --queue NAME`."},
	} {
		if len(n.names) > 0 {
			notes = append(notes, fmt.Sprintf(n.format, some(n.names)))
		}
	}
	if len(im.keptSettings) > 0 {
		notes = append(notes, "This cluster keeps these settings: "+strings.Join(im.keptSettings, ", ")+".")
	}
	if len(im.keptDefaults) > 0 {
		notes = append(notes, "This cluster has other defaults, so the topics that inherited these values now set "+
			"them: "+strings.Join(slices.Sorted(maps.Keys(im.keptDefaults)), ", ")+".")
	}
	return notes
}

// clusterNotes is notes for the restore of a whole cluster.
func (im *metadataImport) clusterNotes() []string {
	notes := im.notes()
	if im.config.BackupInterval() < 0 && im.node.Config().BackupInterval() >= 0 {
		notes = append(notes, "The backup sets balsa.backup.interval.ms=-1, which ends this cluster's scheduled backups.")
	}
	if len(im.backup.BrokerConfig) > 0 {
		notes = append(notes, "The dynamic settings of individual brokers are not restored.")
	}
	return notes
}
