package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// delete deletes a backup's manifest, on the controller. Only the sweep deletes other objects, because it knows what
// later backups, partitions and other clusters need (safety rule T19).
func (s *Service) delete(ctx context.Context, id string, dryRun bool) (*api.BackupDeletion, error) {
	m, err := s.env.catalog.open(ctx, "", id)
	if m == nil { // an unreadable backup can be deleted too
		return nil, err
	}
	result := &api.BackupDeletion{Backup: s.damage.known().describe(m)}
	if result.Effect, err = s.describeDeletion(ctx, m); err != nil {
		return nil, err
	}
	busy := errors.New("a backup, a verification or a sweep is running: try again after `balsa backup status --wait`")
	wait, cancel := context.WithTimeoutCause(ctx, callTimeout, busy)
	defer cancel()
	err = s.claims.Exclusive(wait, func(context.Context) error {
		if err := s.env.store.DeleteManifest(ctx, m.name(), dryRun); err != nil || dryRun {
			return err
		}
		if _, after, _ := s.drafts.read(ctx); after == m.ID { // no backup would continue this draft
			s.drafts.drop(ctx)
		}
		s.env.log.Warn("Backup deleted", "backup", m.ID, "cluster", m.Cluster)
		s.loadNewest(ctx, &schedule{}) // for the status
		s.jobs.newestStale.Store(true) // for the schedule
		return nil
	})
	return result, err
}

// describeDeletion says what is lost with a backup.
func (s *Service) describeDeletion(ctx context.Context, m *manifest) (string, error) {
	effect := fmt.Sprintf("this deletes backup %s of cluster %s. ", m.ID, m.Cluster)
	all, listErr := s.env.catalog.listManifests(ctx, m.Cluster)
	_, other, err := s.env.catalog.newest(ctx, all, func(o *manifest) bool { return o.ID != m.ID && s.damage.intact(o) })
	if other == nil {
		effect += "That cluster has no other complete backup. "
	} else if other.ID < m.ID {
		effect += "Its newest complete backup is then " + other.ID + ". "
	}
	var gone []string
	if img, err := m.readImage(ctx, s.env.store); err != nil {
		effect += "Its contents cannot be read. "
	} else {
		for t := range img.Topics() {
			if !t.Internal && s.env.node.Image().TopicByID(t.ID) == nil {
				gone = append(gone, t.Name)
			}
		}
	}
	if len(gone) > 0 {
		effect += "The backup has topics or queues that this cluster lacks: " + humanize.List(gone, maxListed) + ". "
	}
	return effect + "A later sweep frees the objects that are a day old and no longer needed", cmp.Or(listErr, err)
}
