package backup

// This file has the backup of one virtual host, and what other backups and restores need to know about teams.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

var errDefaultVHost = errors.New("the virtual host / is backed up and restored with the whole cluster")

// CreateOfVHost queues a backup that has only one virtual host.
func (s *Service) CreateOfVHost(ctx context.Context, vhost string) (*api.BackupJob, error) {
	a, err := s.askController(ctx, request{Action: actionCreateOfVHost, VHost: vhost})
	return a.Job, err
}

func (s *Service) queueOfVHost(vhost string) (*api.BackupJob, error) {
	if vhost == meta.DefaultVHost {
		return nil, errDefaultVHost
	}
	if err := s.env.node.Image().CheckTeam(vhost); err != nil {
		return nil, err
	}
	if queued := s.jobs.add(&job{Kind: api.JobBackup, vhost: vhost}); queued != nil {
		return queued, nil
	}
	return nil, errors.New("too many backups are waiting: try again after `balsa backup status --wait`")
}

// runVHostBackup is runBackup for one virtual host. Such a backup does not protect the cluster, so it changes neither
// the schedule nor the newest backups in the status.
func (s *Service) runVHostBackup(ctx context.Context, j *job) {
	began := time.Now()
	m, err := s.creator.create(ctx, j.vhost, func(p api.BackupProgress) {
		s.jobs.update(j, func(j *api.BackupJob) { j.Progress = p })
	})
	err = interruption(ctx, err)
	s.damage.surveyIfDue(ctx)

	if err != nil {
		s.env.log.Error("Backup of a virtual host failed", "vhost", j.vhost, "err", err)
	} else {
		s.env.log.Info("Backup of a virtual host ended", "vhost", j.vhost, "backup", m.ID,
			"missing_partitions", m.MissingCount, "took_ms", time.Since(began).Milliseconds())
		s.jobs.noteBackup(j, m)
	}
	s.jobs.finish(j, s.env.now(), err)
}

// omitOtherVHosts removes everything that the backup of one virtual host does not need from the image.
func (a *attempt) omitOtherVHosts() error {
	if a.vhost == "" {
		return nil
	}
	if err := a.image.CheckTeam(a.vhost); err != nil {
		return err
	}
	a.image = a.image.OnlyTeam(a.vhost)
	return nil
}

// registries returns the topics from which the virtual hosts serve their schemas. Each has the given name there.
func registries(img *meta.Image, name string) map[meta.TopicID]*meta.Topic {
	found := map[meta.TopicID]*meta.Topic{}
	add := func(vhost string) {
		if t := img.Topic(meta.Qualify(vhost, name)); t != nil {
			found[t.ID] = t
		}
	}
	add(meta.DefaultVHost)
	for vhost := range img.VHosts {
		add(vhost)
	}
	return found
}

// withStoredNames returns a request that names its topic as it is stored.
func withStoredNames(r api.RestoreRequest) api.RestoreRequest {
	if r.Topic == "" {
		return r
	}
	vhost := cmp.Or(r.VHost, meta.DefaultVHost)
	r.Topic, r.VHost = meta.Qualify(vhost, r.Topic), ""

	// A copy stays in its team, unless its name has a qualifier.
	if r.As != "" && meta.QualifierOf(r.As) == meta.DefaultVHost {
		r.As = meta.Qualify(meta.QualifierOf(r.Topic), r.As)
	}
	return r
}

// checkLogins refuses the restore of a cluster in which a login would belong to two virtual hosts.
func (p *restorePlan) checkLogins(target *meta.Image) error {
	var taken []string
	for _, name := range usersOf(p.image) {
		login := meta.PlainName(name)
		if other := target.StoredUser(login); target.User(name) == nil && target.User(other) != nil {
			taken = append(taken, login)
		}
	}
	if len(taken) > 0 {
		return fmt.Errorf("these logins belong to another virtual host here than in the backup: %s. "+
			"Logins are unique, so first replace those users in this cluster", some(taken))
	}
	return nil
}
