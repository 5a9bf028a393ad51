package backup

import (
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// exclusion is a manifest's record of what balsa.backup.topics.exclude has left out.
type exclusion struct {
	Patterns string   `json:"patterns"`
	Count    int      `json:"count"`
	Names    []string `json:"names"` // the first few
}

// omitExcluded removes the excluded topics and queues from the attempt's image. Restoring them empty instead would
// leave their groups with offsets beyond the end, and these groups could skip new records.
func (a *attempt) omitExcluded() error {
	list := a.env.node.Config().BackupExclude()
	if list == "" {
		return nil
	}
	patterns, err := config.CompilePatterns(list)
	if err != nil {
		return err
	}
	var ids []meta.TopicID
	var names []string
	for t := range a.image.Topics() {
		name := t.Name
		if t.Queue != nil && !patterns.Match(name) {
			name = t.Queue.Name
		}
		if included(t) && !t.Internal && patterns.Match(name) {
			ids, names = append(ids, t.ID), append(names, name)
		}
	}
	if len(ids) > 0 {
		slices.Sort(names)
		a.excluded = exclusion{list, len(names), names[:min(len(names), maxListed)]}
		a.image = a.image.WithoutTopics(ids...)
	}
	return nil
}

// covers reports whether a topic or queue that the backup lacks was excluded, or may have been if Names is cut short.
func (x exclusion) covers(name string) bool {
	if x.Count == len(x.Names) {
		return slices.Contains(x.Names, name)
	}
	patterns, err := config.CompilePatterns(x.Patterns)
	return err == nil && patterns.Match(name)
}

// omitUnrestored removes a topic that is being restored alone, as long as none of its partitions can have new records.
// Otherwise no backup would be complete during a long download.
func (a *attempt) omitUnrestored() {
	r := a.image.Restore
	if !r.Running() || r.Topic == "" {
		return
	}
	t, progress := a.image.Topic(r.Topic), a.restore.describe(r).Progress
	if t == nil || !r.Created(t.ID) || progress.Partitions == 0 || progress.PartitionsDone > 0 {
		return
	}
	for i := range t.Partitions {
		key := meta.PartitionKey{Topic: t.ID, Partition: int32(i)}
		_, led := a.env.node.Leader(key.Topic, key.Partition)
		filled := r.Fills(key, t.Partitions[i].Replicas[0].ID)
		e := a.entries[key]
		if downloading := filled && !led; e == nil || e.Last > 0 || (e.Missing != "" && !downloading) {
			return
		}
	}
	maps.DeleteFunc(a.entries, func(key meta.PartitionKey, _ *entry) bool { return key.Topic == t.ID })
	a.image = a.image.WithoutTopics(t.ID)
}
